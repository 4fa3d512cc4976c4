//! `always` and `sometimes`: predicates on what all nodes have observed.

use std::any::Any;

/// Gets the observations of a run, and a result. Returns the number of observations of its type
/// that it read, and the place of the first after which the predicate has that result.
type Search = Box<dyn Fn(&[&dyn Any], bool) -> (u64, Option<usize>) + Send + Sync>;

/// A predicate on the observations of one type.
pub(crate) struct Assertion {
    pub(crate) name: String,
    pub(crate) search: Search,
}

impl Assertion {
    pub(crate) fn new<T: Clone + 'static>(
        name: &str,
        holds: impl Fn(&[T]) -> bool + Send + Sync + 'static,
    ) -> Self {
        let search = move |observations: &[&dyn Any], wanted: bool| {
            let mut seen: Vec<T> = Vec::new();
            let place = observations.iter().position(|value| {
                let Some(value) = value.downcast_ref::<T>() else { return false };
                seen.push(value.clone());
                holds(&seen) == wanted
            });
            (seen.len() as u64, place)
        };
        Self { name: name.to_owned(), search: Box::new(search) }
    }

    /// The event that a report has if this held at some moment.
    pub(crate) fn event(&self) -> String {
        format!("sometimes: {}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_that_passes_is_seen_and_other_types_are_not() {
        let assertion = Assertion::new("one holder", |seen: &[i8]| seen.iter().sum::<i8>() <= 1);
        let observations: [&dyn Any; 5] = [&1i8, &"text", &1i8, &-1i8, &-1i8];
        assert_eq!((assertion.search)(&observations, false), (2, Some(2)));
        assert_eq!((assertion.search)(&observations[..2], false), (1, None));
        assert_eq!((assertion.search)(&observations, true), (1, Some(0)));
    }
}
