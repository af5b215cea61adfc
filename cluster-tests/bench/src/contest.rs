//! Runs the compared tools in rotating order, so that machine noise affects all of them, and summarizes their figures.

/// Rounds in which every contestant has one turn; who begins rotates from round to round.
#[derive(Debug, Clone, Copy)]
pub struct RoundRobin<'a> {
    names: &'a [&'static str],
    rounds: usize,
}

/// One turn of one contestant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BenchTurn {
    /// From 1.
    pub round: usize,
    /// The contestant.
    pub name: &'static str,
}

/// The figures measured in all turns.
#[derive(Debug, Clone, Default)]
pub struct Measurements {
    all: Vec<(BenchTurn, f64)>,
}

/// Median, least and greatest of some figures.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SampleSummary {
    /// The middle one, or the mean of the two in the middle.
    pub median: f64,
    /// The least.
    pub min: f64,
    /// The greatest.
    pub max: f64,
}

impl<'a> RoundRobin<'a> {
    /// A rotation of these contestants.
    pub fn new(names: &'a [&'static str], rounds: usize) -> Self {
        Self { names, rounds }
    }

    /// All turns in order.
    pub fn turns(self) -> impl Iterator<Item = BenchTurn> + use<'a> {
        let Self { names, rounds } = self;
        (0..rounds).flat_map(move |round| {
            names
                .iter()
                .cycle()
                .skip(round % names.len().max(1))
                .take(names.len())
                .map(move |&name| BenchTurn {
                    round: round + 1,
                    name,
                })
        })
    }
}

impl Measurements {
    /// Nothing yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the figure of a turn; several figures of one turn are not meant.
    pub fn record(&mut self, turn: BenchTurn, figure: f64) {
        self.all.push((turn, figure));
    }

    fn figures_by_round(&self, name: &str) -> impl Iterator<Item = (usize, f64)> {
        self.all
            .iter()
            .filter(move |(turn, _)| turn.name == name)
            .map(|(turn, figure)| (turn.round, *figure))
    }

    /// How much more a contestant's figures are than those of `floor` in the same round.
    pub fn above(&self, name: &'static str, floor: &str) -> Vec<(BenchTurn, f64)> {
        let floor = |round| self.figures_by_round(floor).find(|(r, _)| *r == round);
        let above = |(round, figure)| Some((BenchTurn { round, name }, figure - floor(round)?.1));
        self.figures_by_round(name).filter_map(above).collect()
    }

    /// The figures of one contestant; none when it had no turn.
    pub fn spread(&self, name: &str) -> Option<SampleSummary> {
        SampleSummary::from_figures(self.figures_by_round(name).map(|(_, figure)| figure).collect())
    }

    /// The median of the ratios of two contestants in the same round: neighbours in time share what the machine did
    /// meanwhile, so this is steadier than the ratio of the medians.
    pub fn ratio(&self, name: &str, other: &str) -> Option<f64> {
        SampleSummary::from_figures(self.ratios(name, other)).map(|spread| spread.median)
    }

    /// The distribution-free 95 % confidence interval of the median ratio. `None` with fewer than six rounds.
    pub fn ratio_bounds(&self, name: &str, other: &str) -> Option<(f64, f64)> {
        median_bounds(self.ratios(name, other))
    }

    fn ratios(&self, name: &str, other: &str) -> Vec<f64> {
        let within = |(round, figure)| {
            self.figures_by_round(other)
                .filter(move |(r, _)| *r == round)
                .map(move |(_, theirs)| figure / theirs)
        };
        self.figures_by_round(name).flat_map(within).collect()
    }
}

/// The median lies below the k-th least figure only if fewer than k of them are below it, and each is with a chance of a half.
fn median_bounds(mut figures: Vec<f64>) -> Option<(f64, f64)> {
    figures.sort_by(f64::total_cmp);
    let n = figures.len();
    // The chance of exactly `outside` figures below the median, and of at most as many.
    let (mut exactly, mut at_most) = (0.5f64.powi(i32::try_from(n).ok()?), 0.0);
    let mut bounds = None;
    for outside in 0..n / 2 {
        at_most += exactly;
        if at_most > 0.025 {
            break;
        }
        bounds = Some((*figures.get(outside)?, *figures.get(n - 1 - outside)?));
        exactly *= (n - outside) as f64 / (outside + 1) as f64;
    }
    bounds
}

impl SampleSummary {
    /// Summarizes the figures; `None` if there are none.
    pub fn from_figures(mut figures: Vec<f64>) -> Option<Self> {
        figures.sort_by(f64::total_cmp);
        let (min, max) = (*figures.first()?, *figures.last()?);
        let n = figures.len();
        let upper = *figures.get(n / 2)?;
        let median = if n % 2 == 1 {
            upper
        } else {
            (figures.get(n / 2 - 1)? + upper) / 2.0
        };
        Some(Self { median, min, max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everybody_has_a_turn_in_each_round_and_the_first_one_rotates() {
        let turns: Vec<_> = RoundRobin::new(&["a", "b", "c"], 4).turns().collect();
        let names: Vec<_> = turns.iter().map(|t| t.name).collect();
        assert_eq!(names.join(""), "abcbcacababc");
        assert_eq!(turns[3].round, 2);
    }

    #[test]
    fn ratios_are_taken_within_a_round() {
        let mut figures = Measurements::new();
        for turn in RoundRobin::new(&["a", "b"], 3).turns() {
            // The machine becomes ten times slower from round to round; a stays twice as fast as b.
            let slow = 10f64.powi(turn.round as i32);
            figures.record(turn, if turn.name == "a" { 200.0 } else { 100.0 } / slow);
        }
        assert_eq!(figures.ratio("a", "b"), Some(2.0));
        let above: Vec<f64> = figures
            .above("a", "b")
            .into_iter()
            .map(|(_, figure)| figure)
            .collect();
        assert_eq!(above, [10.0, 1.0, 0.1]);
        let spread = figures.spread("b").unwrap();
        assert_eq!((spread.median, spread.min, spread.max), (1.0, 0.1, 10.0));
        assert!(figures.spread("c").is_none() && figures.ratio("a", "c").is_none());
        assert_eq!(SampleSummary::from_figures(vec![4.0, 1.0]).unwrap().median, 2.5);
    }

    #[test]
    fn bounds_of_a_median_are_those_of_the_tables() {
        let to = |n: u32| (1..=n).rev().map(f64::from).collect();
        assert_eq!(median_bounds(to(5)), None);
        assert_eq!(median_bounds(to(6)), Some((1.0, 6.0)));
        assert_eq!(median_bounds(to(15)), Some((4.0, 12.0)));
        assert_eq!(median_bounds(to(31)), Some((10.0, 22.0)));
    }
}
