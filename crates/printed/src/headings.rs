//! Context that earlier lines, such as headings, give to the following ones.

use super::line::{ParsedLine, split_of, words};

#[derive(Debug, Default)]
pub(super) struct Headings {
    /// From `Validation results`, for the values directly below.
    pub(super) split: Option<&'static str>,
    /// From Keras's `Epoch 2/5`, and whether that epoch's line has come.
    keras: Option<(f64, bool)>,
    /// After LightGBM's `best iteration is:`.
    announces_echo: bool,
}

impl Headings {
    /// Adds the context to a line. Returns whether the line repeats an earlier epoch.
    pub(super) fn apply(&mut self, line: &mut ParsedLine<'_>) -> bool {
        let text = line.text;
        if text.starts_with("Epoch ") && words(text).count() == 3 {
            self.keras = line.epoch.map(|epoch| (epoch, false));
        } else if let Some((epoch, is_done)) = &mut self.keras
            && text.contains("/step - ")
            && !line.is_bar
        {
            // `evaluate` prints the same line, without a heading.
            let is_epoch = !std::mem::replace(is_done, true) || text.contains(" - val_");
            line.epoch = is_epoch.then_some(*epoch);
        }
        if line.epoch.is_some() || line.pairs.is_empty() && words(text).next().is_some() {
            let nouns = ["results", "metrics", "set", "scores", "performance"];
            let is_noun = |word: &str| nouns.iter().any(|noun| noun.eq_ignore_ascii_case(word));
            let is_heading = words(text).count() <= 4 && words(text).any(is_noun)
                || !text.ends_with('.') && split_of(text.trim_end_matches(':')).is_some();
            self.split = words(text).find_map(split_of).filter(|_| is_heading);
        }
        for pair in line.pairs.iter_mut() {
            pair.split = pair.split.or(self.split);
        }
        std::mem::replace(&mut self.announces_echo, text.ends_with("est iteration is:"))
    }
}
