/** The buttons that switch language and theme. */
import type { ReactNode } from "react";
import { Button } from "react-aria-components";
import { prefer, usePreferences } from "../preferences";
import { t } from "../text/translate";

export function PreferenceButtons(): ReactNode {
  const { language, theme } = usePreferences();
  return (
    <div className="row">
      <Button onPress={() => prefer("theme", theme === "dark" ? "light" : "dark")}>
        {theme === "dark" ? t("Light") : t("Dark")}
      </Button>
      <Button onPress={() => prefer("language", language === "en" ? "zh" : "en")}>
        {language === "en" ? <span lang="zh">中文</span> : <span lang="en">English</span>}
      </Button>
    </div>
  );
}
