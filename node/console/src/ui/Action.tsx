/** A button that runs an API call, with an optional dialog for input or confirmation. */
import { useMutation } from "@tanstack/react-query";
import { useEffect, useRef, useState, type FormEvent, type ReactNode } from "react";
import { Button, Dialog, Form, Heading, Modal, ModalOverlay } from "react-aria-components";
import { problemOf } from "../api/errors";
import { useMay, type Right } from "../api/identity";
import { queries } from "../api/queries";
import { t } from "../text/translate";
import { ErrorBox } from "./ErrorBox";
import { Field, valuesOf, type Values } from "./Fields";
import { notify } from "./Notifications";

interface Props<T> {
  label: string;
  run: (values: Values) => Promise<T>;
  /** Who lacks it does not see the button. */
  needs?: Right;
  primary?: boolean;
  /** For what cannot be undone: the name that must be typed. The button is then red, unless it is `primary`. */
  confirm?: string;
  /** Shown in the dialog afterwards. */
  result?: (answer: T) => ReactNode;
  /** The status message after a success without `result`. By default it names the label. */
  done?: string | ((answer: T) => string);
  /** Fields and explanations. With them the button opens a dialog first. */
  children?: ReactNode;
}

/**
 * A button that calls the API. A status message tells that the call is pending, then that it is done. A refusal is
 * shown in a dialog, and what was typed stays.
 */
export function Action<T>({
  label,
  run,
  needs = "write",
  primary,
  confirm,
  result,
  done,
  children,
}: Props<T>): ReactNode {
  const [isOpen, setOpen] = useState(false);
  const [typed, setTyped] = useState("");
  const isMounted = useRef(false);
  useEffect(() => {
    isMounted.current = true;
    return () => void (isMounted.current = false);
  }, []);
  const call = useMutation({
    mutationFn: run,
    gcTime: 0,
    // The label may change with the state that the call brings about.
    onMutate: () => ({ label, endPending: notify("pending", t("{0}: in progress…", label)) }),
    onSuccess: (answer, _, pressed) => {
      setOpen(result !== undefined);
      if (result && isMounted.current) return;
      notify("done", typeof done === "function" ? done(answer) : (done ?? t("{0}: done", pressed.label)));
    },
    onError: (error) => {
      setOpen(true);
      const { code, message } = problemOf(error);
      if (!isMounted.current) notify("failed", `${label}: ${code} ${message}`);
    },
    onSettled: (_answer, _error, _values, pressed) => {
      pressed?.endPending();
      void queries.invalidateQueries({ queryKey: ["polled"] });
    },
  });
  if (!useMay(needs)) return null;
  const isConfirmed = confirm === undefined || typed === confirm;
  const press = (): void => {
    if (call.isPending) return;
    call.reset();
    setTyped("");
    if (children || confirm !== undefined) setOpen(true);
    else call.mutate(valuesOf(null));
  };
  const submit = (event: FormEvent<HTMLFormElement>): void => {
    event.preventDefault();
    event.stopPropagation();
    if (isConfirmed && !call.isPending) call.mutate(valuesOf(event.currentTarget));
  };
  return (
    <>
      <Button
        className={primary ? "primary" : confirm === undefined ? "" : "destructive"}
        data-busy={call.isPending}
        onPress={press}
      >
        {label}
      </Button>
      <ModalOverlay className="overlay" isOpen={isOpen} onOpenChange={setOpen}>
        <Modal className="modal">
          <Dialog>
            <Heading slot="title">{label}</Heading>
            <Form onSubmit={submit}>
              {call.isSuccess ? result?.(call.data) : children}
              {!call.isSuccess && confirm !== undefined && (
                <Field
                  label={t("This cannot be undone. Type “{0}” to confirm.", confirm)}
                  value={typed}
                  onChange={setTyped}
                />
              )}
              {call.error && <ErrorBox problem={problemOf(call.error)} />}
              <div className="actions">
                <Button slot="close">{t("Close")}</Button>
                {!call.isSuccess && (
                  <Button
                    type="submit"
                    className={confirm === undefined ? "primary" : "danger"}
                    isDisabled={!isConfirmed}
                    data-busy={call.isPending}
                  >
                    {label}
                  </Button>
                )}
              </div>
            </Form>
          </Dialog>
        </Modal>
      </ModalOverlay>
    </>
  );
}
