//! The sequences of characters that a collation without a language may weigh as a unit.
//!
//! No server lists them, so these candidates are weighed one by one. They cover the default order of Unicode 14, which MariaDB's
//! `uca1400` collations have. The server decides which of them count.

use std::ops::RangeInclusive;

/// First and second characters.
const PAIRS: [(RangeInclusive<char>, RangeInclusive<char>); 26] = [
    ('L'..='L', '\u{b7}'..='\u{b7}'),
    ('l'..='l', '\u{b7}'..='\u{b7}'),
    ('L'..='L', '\u{387}'..='\u{387}'),
    ('l'..='l', '\u{387}'..='\u{387}'),
    // A letter and a mark: Cyrillic, Arabic, Tibetan, Myanmar, Balinese.
    ('\u{400}'..='\u{4ff}', '\u{306}'..='\u{308}'),
    ('\u{627}'..='\u{64a}', '\u{653}'..='\u{655}'),
    ('\u{f71}'..='\u{fb3}', '\u{f72}'..='\u{f81}'),
    ('\u{1025}'..='\u{1025}', '\u{102e}'..='\u{102e}'),
    ('\u{1b05}'..='\u{1b42}', '\u{1b35}'..='\u{1b35}'),
    // Vowels of two parts, in the scripts of South Asia.
    ('\u{9c7}'..='\u{9c7}', '\u{9be}'..='\u{9d7}'),
    ('\u{b47}'..='\u{b47}', '\u{b3e}'..='\u{b57}'),
    ('\u{b92}'..='\u{b92}', '\u{bd7}'..='\u{bd7}'),
    ('\u{bc6}'..='\u{bc7}', '\u{bbe}'..='\u{bd7}'),
    ('\u{c46}'..='\u{c46}', '\u{c56}'..='\u{c56}'),
    ('\u{cbf}'..='\u{cca}', '\u{cc2}'..='\u{cd6}'),
    ('\u{d46}'..='\u{d47}', '\u{d3e}'..='\u{d57}'),
    ('\u{dd9}'..='\u{ddc}', '\u{dca}'..='\u{ddf}'),
    ('\u{11131}'..='\u{11132}', '\u{11127}'..='\u{11127}'),
    ('\u{11347}'..='\u{11347}', '\u{1133e}'..='\u{11357}'),
    ('\u{114b9}'..='\u{114b9}', '\u{114b0}'..='\u{114bd}'),
    ('\u{115b8}'..='\u{115b9}', '\u{115af}'..='\u{115af}'),
    ('\u{11935}'..='\u{11935}', '\u{11930}'..='\u{11930}'),
    // Vowels that are written before their consonant: Thai, Lao, New Tai Lue, Tai Viet.
    ('\u{e40}'..='\u{e4d}', '\u{e01}'..='\u{e32}'),
    ('\u{ec0}'..='\u{ecd}', '\u{e81}'..='\u{edf}'),
    ('\u{19b5}'..='\u{19ba}', '\u{1980}'..='\u{19ab}'),
    ('\u{aab5}'..='\u{aabc}', '\u{aa80}'..='\u{aaaf}'),
];

const TRIPLES: [&str; 4] = [
    "\u{cc6}\u{cc2}\u{cd5}",
    "\u{dd9}\u{dcf}\u{dca}",
    "\u{fb2}\u{f71}\u{f80}",
    "\u{fb3}\u{f71}\u{f80}",
];

/// The candidates, the shorter first.
pub(super) fn candidates() -> impl Iterator<Item = String> {
    let pairs = PAIRS.into_iter().flat_map(|(firsts, seconds)| {
        firsts.flat_map(move |first| {
            seconds
                .clone()
                .map(move |second| String::from_iter([first, second]))
        })
    });
    pairs.chain(TRIPLES.map(str::to_owned))
}
