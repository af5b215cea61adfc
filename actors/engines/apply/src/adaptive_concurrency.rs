//! Adaptive concurrency: tunes the number of workers from measured throughput and overload signals.

use std::time::Duration;

/// A batch of rows that took so long to write says that the destination is at its limit.
const SLOW_BATCH: Duration = Duration::from_secs(3);
/// A batch that took this long shows that the destination is overloaded.
const TOO_SLOW_BATCH: Duration = Duration::from_secs(12);

/// The worker limits and sampling parameters of [`AdaptiveConcurrency`].
#[derive(Clone, Debug, PartialEq)]
pub struct AdaptiveConfig {
    /// Fewest workers; at least 1.
    pub least: usize,
    /// Most workers; at least `least`.
    pub most: usize,
    /// Workers to begin with.
    pub start: usize,
    /// Samples after a change that are not looked at, because the change shows late.
    pub settle: usize,
    /// Samples of which the median is one measurement; at least 1.
    pub window: usize,
    /// The share by which throughput must rise before more workers are kept.
    pub gain: f64,
    /// Samples at one level before its neighbours are tried again. Doubles, up to four times as many, each
    /// time that nothing better is found.
    pub rest: usize,
}

impl Default for AdaptiveConfig {
    /// For about one sample per second.
    fn default() -> Self {
        Self {
            least: 1,
            most: 16,
            start: 2,
            settle: 1,
            window: 3,
            gain: 0.05,
            rest: 20,
        }
    }
}

/// How overloaded the source or the destination is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum OverloadLevel {
    /// Neither.
    #[default]
    None,
    /// The server is at its limit: there must not be more workers.
    Hold,
    /// The server has refused or delayed work: there must be fewer workers, at once.
    Ease,
}

impl OverloadLevel {
    /// Classifies the destination's load by the time that a batch took.
    pub fn of_batch(took: Duration) -> Self {
        if took >= TOO_SLOW_BATCH {
            Self::Ease
        } else if took >= SLOW_BATCH {
            Self::Hold
        } else {
            Self::None
        }
    }
}

/// The measurements of one sampling interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ThroughputSample {
    /// Work done in a unit of time.
    pub throughput: f64,
    /// How source and destination felt.
    pub strain: OverloadLevel,
}

/// Raises the number of workers until throughput stops rising, and lowers it when a database is overloaded.
///
/// At equal throughput the lower level wins, because the extra workers only add load. Pure: the same samples give the
/// same levels.
#[derive(Clone, Debug)]
pub struct AdaptiveConcurrency {
    config: AdaptiveConfig,
    level: usize,
    phase: TuningPhase,
    /// Samples still to be skipped.
    settling: usize,
    seen: Vec<f64>,
    /// The present number of samples of a rest.
    rest: usize,
    /// Probing goes down next, not up.
    down_next: bool,
    /// No higher level for so many samples, after strain.
    ceiling: Option<(usize, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum TuningPhase {
    /// Going up from a level with a known throughput; nothing known: at the beginning.
    Adaptation { from: Option<(usize, f64)>, step: usize },
    /// Staying; the throughput when the rest began, if it is known.
    Rest { rate: Option<f64>, left: usize },
    /// Trying a neighbour of the level `home`.
    Probe { home: usize, rate: f64 },
}

impl AdaptiveConcurrency {
    /// Begins at `config.start`.
    pub fn new(config: AdaptiveConfig) -> Self {
        let least = config.least.max(1);
        let config = AdaptiveConfig {
            least,
            most: config.most.max(least),
            window: config.window.max(1),
            rest: config.rest.max(1),
            ..config
        };
        Self {
            level: config.start.clamp(config.least, config.most),
            phase: TuningPhase::Adaptation { from: None, step: 1 },
            settling: config.settle,
            seen: Vec::with_capacity(config.window),
            rest: config.rest,
            down_next: false,
            ceiling: None,
            config,
        }
    }

    /// The number of workers there should be now.
    pub fn level(&self) -> usize {
        self.level
    }

    /// Takes one interval in and says how many workers there should be from now on.
    pub fn observe(&mut self, sample: ThroughputSample) -> usize {
        if let Some((level, left)) = self.ceiling {
            self.ceiling = left.checked_sub(1).map(|left| (level, left));
        }
        match sample.strain {
            OverloadLevel::Ease => return self.ease(),
            OverloadLevel::Hold => self.hold(),
            OverloadLevel::None => {}
        }
        if self.settling > 0 {
            self.settling -= 1;
            return self.level;
        }
        if let TuningPhase::Rest { left, .. } = &mut self.phase {
            *left = left.saturating_sub(1);
        }
        self.seen.push(sample.throughput.max(0.0));
        if self.seen.len() >= self.config.window {
            let rate = median(&mut self.seen);
            self.seen.clear();
            self.record_rate(rate);
        }
        self.level
    }

    /// A quarter fewer, and no more than that for a while.
    pub(crate) fn ease(&mut self) -> usize {
        let lower = (self.level - self.level.div_ceil(4)).max(self.config.least);
        self.ceiling = Some((lower, self.config.rest * 4));
        self.rest = self.config.rest;
        self.rest_at(lower, None);
        self.level
    }

    /// No more than now for a while.
    fn hold(&mut self) {
        let level = self.ceiling.map_or(self.level, |(c, _)| c.min(self.level));
        self.ceiling = Some((level.max(self.config.least), self.config.rest));
    }

    fn top(&self) -> usize {
        self.ceiling
            .map_or(self.config.most, |(level, _)| level.min(self.config.most))
    }

    fn record_rate(&mut self, rate: f64) {
        let more = 1.0 + self.config.gain;
        match self.phase {
            TuningPhase::Adaptation { from: None, step } => self.adaptive(self.level, rate, step),
            TuningPhase::Adaptation {
                from: Some((low, known)),
                step,
            } => {
                let pays = rate >= known * more;
                if pays {
                    // Wider steps while it pays; the top may be far.
                    self.adaptive(self.level, rate, (step * 2).min(self.level));
                } else if step > 1 {
                    // Perhaps half of the step pays.
                    let half = step / 2;
                    self.move_to(
                        low + half,
                        TuningPhase::Adaptation {
                            from: Some((low, known)),
                            step: half,
                        },
                    );
                } else {
                    self.rest_at(low, Some(known));
                }
            }
            TuningPhase::Rest { rate: None, left } => {
                self.phase = TuningPhase::Rest {
                    rate: Some(rate),
                    left,
                };
            }
            TuningPhase::Rest {
                rate: Some(known),
                left,
            } => {
                // The work or the databases have changed.
                let changed = rate > known * 1.5 || rate < known * 0.6;
                if changed {
                    self.rest = self.config.rest;
                }
                if left == 0 || changed {
                    self.probe(rate);
                }
            }
            TuningPhase::Probe { home, rate: known } => {
                let up = self.level > home;
                if up && rate >= known * more {
                    self.rest = self.config.rest;
                    self.adaptive(self.level, rate, 2);
                } else if !up && rate >= known * (1.0 - self.config.gain / 2.0) {
                    // Fewer do as much; perhaps still fewer do.
                    self.rest = self.config.rest;
                    self.down_next = true;
                    self.probe(rate);
                } else {
                    self.rest = (self.rest * 2).min(self.config.rest * 4);
                    self.down_next = up;
                    self.rest_at(home, Some(known));
                }
            }
        }
    }

    /// From the present level, whose throughput is known, some steps up.
    fn adaptive(&mut self, level: usize, rate: f64, step: usize) {
        let next = (level + step.max(1)).min(self.top());
        if next > level {
            self.move_to(
                next,
                TuningPhase::Adaptation {
                    from: Some((level, rate)),
                    step: next - level,
                },
            );
        } else {
            self.rest_at(level, Some(rate));
        }
    }

    /// From the present level, whose throughput is known, to a neighbour.
    fn probe(&mut self, rate: f64) {
        let home = self.level;
        let up = (home < self.top()).then_some(home + 1);
        let down = (home > self.config.least).then_some(home - 1);
        let next = if self.down_next { down.or(up) } else { up.or(down) };
        match next {
            Some(next) => self.move_to(next, TuningPhase::Probe { home, rate }),
            None => self.rest_at(home, Some(rate)),
        }
    }

    fn rest_at(&mut self, level: usize, rate: Option<f64>) {
        let left = self.rest;
        self.move_to(level, TuningPhase::Rest { rate, left });
    }

    fn move_to(&mut self, level: usize, phase: TuningPhase) {
        let level = level.clamp(self.config.least, self.top());
        if level != self.level {
            self.settling = self.config.settle;
        }
        self.level = level;
        self.phase = phase;
        self.seen.clear();
    }
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Throughput by number of workers: rises by `each` per worker up to `knee`, then falls by `fall` of itself
    /// with every further worker.
    #[derive(Clone, Debug)]
    struct ThroughputCurve {
        each: f64,
        knee: f64,
        fall: f64,
    }

    impl ThroughputCurve {
        fn at(&self, level: usize) -> f64 {
            let level = level as f64;
            let beyond = (level - self.knee).max(0.0);
            self.each * level.min(self.knee) * (1.0 - self.fall).powf(beyond)
        }

        fn best(&self, config: &AdaptiveConfig) -> f64 {
            (config.least..=config.most)
                .map(|l| self.at(l))
                .fold(0.0, f64::max)
        }
    }

    fn curve() -> impl Strategy<Value = ThroughputCurve> {
        (1.0..1e6f64, 1.0..20.0f64, 0.0..0.3f64).prop_map(|(each, knee, fall)| ThroughputCurve {
            each,
            knee,
            fall,
        })
    }

    /// Runs so many samples with a noise of ±2 %, and gives the levels.
    fn run(
        controller: &mut AdaptiveConcurrency,
        curve: &ThroughputCurve,
        samples: usize,
        noise: &[f64],
    ) -> Vec<usize> {
        (0..samples)
            .map(|i| {
                let factor = 1.0 + 0.02 * noise[i % noise.len()];
                controller.observe(ThroughputSample {
                    throughput: curve.at(controller.level()) * factor,
                    strain: OverloadLevel::None,
                })
            })
            .collect()
    }

    fn mean_rate(curve: &ThroughputCurve, levels: &[usize]) -> f64 {
        levels.iter().map(|l| curve.at(*l)).sum::<f64>() / levels.len() as f64
    }

    fn noise() -> impl Strategy<Value = Vec<f64>> {
        prop::collection::vec(-1.0..1.0f64, 50..200)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

        /// After a while nearly all of the best throughput is had, and not with many more workers than that takes.
        #[test]
        fn the_top_is_found(curve in curve(), noise in noise(), start in 1usize..16) {
            let config = AdaptiveConfig { start, ..AdaptiveConfig::default() };
            let mut controller = AdaptiveConcurrency::new(config.clone());
            run(&mut controller, &curve, 400, &noise);
            let levels = run(&mut controller, &curve, 600, &noise);
            let best = curve.best(&config);
            prop_assert!(mean_rate(&curve, &levels) >= 0.85 * best, "{:?}", &levels[..20]);
            let enough = (config.least..=config.most).find(|l| curve.at(*l) >= 0.99 * best).unwrap();
            let mean = levels.iter().sum::<usize>() as f64 / levels.len() as f64;
            prop_assert!(mean <= enough as f64 + 1.5, "{mean} where {enough} are enough");
        }

        /// Climbing is quick: half of the best within 40 samples, whatever the start.
        #[test]
        fn the_way_up_is_short(curve in curve(), noise in noise()) {
            let config = AdaptiveConfig::default();
            let mut controller = AdaptiveConcurrency::new(config.clone());
            run(&mut controller, &curve, 40, &noise);
            prop_assert!(curve.at(controller.level()) >= 0.5 * curve.best(&config), "level {}", controller.level());
        }

        /// When the databases become slower or faster, the new top is found.
        #[test]
        fn a_change_is_followed(before in curve(), after in curve(), noise in noise()) {
            let config = AdaptiveConfig::default();
            let mut controller = AdaptiveConcurrency::new(config.clone());
            run(&mut controller, &before, 300, &noise);
            run(&mut controller, &after, 1500, &noise);
            let levels = run(&mut controller, &after, 600, &noise);
            prop_assert!(mean_rate(&after, &levels) >= 0.85 * after.best(&config));
        }

        /// A database that suffers above some level is mostly left in peace, and the bounds hold whatever is seen.
        #[test]
        fn strain_is_answered(curve in curve(), limit in 1usize..12, noise in noise()) {
            let mut controller = AdaptiveConcurrency::new(AdaptiveConfig::default());
            let mut above = 0;
            for i in 0..1000 {
                let level = controller.level();
                let strain = if level > limit { OverloadLevel::Ease } else { OverloadLevel::None };
                above += usize::from(level > limit);
                let throughput = curve.at(level) * (1.0 + 0.02 * noise[i % noise.len()]);
                let next = controller.observe(ThroughputSample { throughput, strain });
                prop_assert!((1..=16).contains(&next));
                prop_assert!(strain != OverloadLevel::Ease || next < level || level == 1);
            }
            prop_assert!(above <= 60, "{above} of 1000 samples above the limit");
        }

        /// Held, the level does not rise.
        #[test]
        fn a_hold_is_obeyed(samples in prop::collection::vec((0.0..1e6f64, 0..8u8), 1..400)) {
            let mut controller = AdaptiveConcurrency::new(AdaptiveConfig::default());
            for (throughput, kind) in samples {
                let level = controller.level();
                let strain = match kind {
                    0 => OverloadLevel::Ease,
                    1 | 2 => OverloadLevel::Hold,
                    _ => OverloadLevel::None,
                };
                let next = controller.observe(ThroughputSample { throughput, strain });
                prop_assert!(strain == OverloadLevel::None || next <= level);
                prop_assert!((1..=16).contains(&next));
            }
        }
    }

    #[test]
    fn nonsense_in_the_configuration_is_bounded() {
        let controller = AdaptiveConcurrency::new(AdaptiveConfig {
            least: 0,
            most: 0,
            start: 9,
            window: 0,
            ..AdaptiveConfig::default()
        });
        assert_eq!(controller.level(), 1);
    }
}
