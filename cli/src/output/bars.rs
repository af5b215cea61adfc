//! Live progress bars.

use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::printable;

/// The content of one progress bar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bar {
    /// Name before the bar.
    pub(crate) name: String,
    /// The filled share in thousandths; without it a moving mark shows activity.
    pub(crate) filled: Option<u16>,
    /// Text after the bar.
    pub(crate) text: String,
    /// Whether the bar still moves.
    pub(crate) moving: bool,
}

/// A headline and one bar per step on a terminal.
pub(crate) struct Bars {
    group: MultiProgress,
    headline: ProgressBar,
    bars: Vec<ProgressBar>,
}

/// How often the moving mark moves.
const SPINNER_INTERVAL: Duration = Duration::from_millis(120);

fn style(template: &str) -> ProgressStyle {
    // The templates are constants, and the fallback shows the same texts.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}

impl Bars {
    /// Draws nothing yet.
    pub(crate) fn new() -> Self {
        let group = MultiProgress::with_draw_target(ProgressDrawTarget::stdout_with_hz(10));
        let headline = group.add(ProgressBar::new(0).with_style(style("{wide_msg}")));
        Self {
            group,
            headline,
            bars: Vec::new(),
        }
    }

    /// Shows the present state.
    pub(crate) fn show(&mut self, headline: &str, bars: &[Bar], colour: bool) {
        self.headline.set_message(printable(headline));
        while self.bars.len() < bars.len() {
            self.bars.push(self.group.add(ProgressBar::new(1000)));
        }
        for (drawn, bar) in self.bars.iter().zip(bars) {
            // Short, so that the numbers fit into 80 columns.
            let paint = if colour { "{bar:10.green}" } else { "{bar:10}" };
            let template = match bar.filled {
                Some(_) => format!("  {{prefix:13}} [{paint}] {{wide_msg}}"),
                None => "  {prefix:13} [{spinner:10}] {wide_msg}".to_owned(),
            };
            let travelling = ["<=>       ", "  <=>     ", "     <=>  ", "       <=>"];
            drawn.set_style(style(&template).progress_chars("=> ").tick_strings(&travelling));
            drawn.set_prefix(bar.name.clone());
            drawn.set_message(printable(&bar.text));
            drawn.set_position(u64::from(bar.filled.unwrap_or_default()));
            if bar.moving && bar.filled.is_none() {
                drawn.enable_steady_tick(SPINNER_INTERVAL);
            } else {
                drawn.disable_steady_tick();
                drawn.tick();
            }
        }
    }

    /// Prints a line above the bars.
    pub(crate) fn print(&self, line: &str) {
        // A terminal that is gone takes no bars either.
        let _ = self.group.println(printable(line));
    }

    /// Replaces the headline.
    pub(crate) fn headline(&mut self, text: &str) {
        self.headline.set_message(printable(text));
    }

    /// Leaves the bars as they are.
    pub(crate) fn finish(&self) {
        for bar in self.bars.iter().chain([&self.headline]) {
            bar.disable_steady_tick();
            bar.abandon();
        }
    }
}
