//! "Did you mean" suggestions for misspelt names.

/// The candidate that `word` most likely means.
///
/// Accepts a Damerau-Levenshtein distance of up to a third of the word's length. The nearest
/// candidate wins; ties go to one that contains the word (`gpu` suggests `wgpu`, not `cpu`), then
/// to the first. Falls back to a candidate that starts with `word`.
pub(crate) fn nearest<'a>(
    word: &str,
    candidates: impl Iterator<Item = &'a str> + Clone,
) -> Option<&'a str> {
    let word = word.to_lowercase();
    let length = word.chars().count();
    let limit = (length / 3).max(1);
    let distance = |candidate: &str| strsim::damerau_levenshtein(&word, candidate);
    let near = candidates
        .clone()
        .map(|candidate| (distance(candidate), candidate))
        .filter(|(distance, candidate)| *distance <= limit && *distance < candidate.len())
        .min_by_key(|(distance, candidate)| (*distance, !candidate.contains(&word)));
    let by_prefix =
        || candidates.clone().find(|candidate| length > 2 && candidate.starts_with(&word));
    near.map(|(_, candidate)| candidate).or_else(by_prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_prefixes_get_suggestions_but_unrelated_words_do_not() {
        let known = ["grid", "random", "sobol", "learning_rate"];
        let guess = |word| nearest(word, known.into_iter());
        assert_eq!(guess("randm"), Some("random"));
        assert_eq!(guess("Sobol"), Some("sobol"));
        assert_eq!(guess("learnign_rate"), Some("learning_rate"));
        assert_eq!(guess("learn"), Some("learning_rate"));
        assert_eq!(guess("bayes"), None);
        assert_eq!(guess(""), None);
    }
}
