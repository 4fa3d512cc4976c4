//! `{{placeholders}}`: the place of a replica, and the parts of a request.

use starling_harness::internal::address_of;

const OF_A_REPLICA: [&str; 4] = ["name", "number", "index", "address"];

/// More than any of those needs beside the name of its service.
const PART_BYTES: usize = 64;

/// Replaces each `{{word …}}` by what `value` makes of its inside. Other braces stay, and so does a
/// placeholder after a backslash.
pub(crate) fn fill(
    mut text: &str,
    value: impl Fn(&str) -> Result<String, String>,
) -> Result<String, String> {
    let mut filled = String::new();
    while let Some(at) = text.find("{{") {
        let (before, after) = (&text[..at], &text[at + 2..]);
        if let Some(before) = before.strip_suffix('\\') {
            (filled, text) = (filled + before + "{{", after);
        } else if after.trim_start().starts_with(|c: char| c.is_ascii_alphabetic()) {
            let (inner, rest) = after.split_once("}}").ok_or("a {{ is not closed")?;
            (filled, text) = (filled + before + &value(inner.trim())?, rest);
        } else {
            (filled, text) = (filled + &text[..=at], &text[at + 1..]);
        }
    }
    Ok(filled + text)
}

/// The name of each service, with its number of replicas.
pub(super) struct Layout(pub(super) Vec<(String, u16)>);

/// A service by its place in the file, and a replica of it, both from 0.
pub(crate) type Place = (usize, u16);

impl Layout {
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(known, _)| known == name)
    }

    /// The value of a placeholder for the replica at `own`; `None`: for a client. `spend` gets
    /// a bound on its bytes and its work first, and may refuse.
    pub(super) fn value(
        &self,
        inner: &str,
        own: Option<Place>,
        spend: impl Fn(usize) -> Result<(), String>,
    ) -> Result<String, String> {
        let unknown = || {
            format!(
                "`{{{{{inner}}}}}` is no placeholder here. A service has name, number, index, address, \
                 replicas, peers and others, and SERVICE.peers is that of another. Write \\{{{{ for {{{{"
            )
        };
        let words = shlex::split(inner).unwrap_or_default();
        let (word, arguments) = words.split_first().ok_or_else(unknown)?;
        let (place, word) = match word.rsplit_once('.') {
            Some((service, word)) => (self.find(service).map(|service| (service, 0)), word),
            None => (own, word.as_str()),
        };
        let place @ (service, _) = place.ok_or_else(unknown)?;
        let count = self.0[service].1;
        let part_bytes = self.0[service].0.len() + PART_BYTES;
        let repeats = if ["peers", "others"].contains(&word) { count.into() } else { 1 };
        spend(repeats * (inner.len() + (1 + inner.matches('{').count()) * part_bytes))?;
        match (word, arguments.len()) {
            ("replicas", 0) => Ok(count.to_string()),
            ("peers" | "others", 0..=2) => {
                let format = arguments.first().map_or("{name}", String::as_str);
                let all = (0..count).map(|index| (service, index));
                let all = all.filter(|place| word == "peers" || Some(*place) != own).map(|place| {
                    let parts = OF_A_REPLICA.iter().zip(self.parts(place));
                    parts.fold(format.to_owned(), |text, (word, part)| {
                        text.replace(&format!("{{{word}}}"), &part)
                    })
                });
                Ok(all.collect::<Vec<_>>().join(arguments.get(1).map_or(",", String::as_str)))
            }
            (_, 0) => {
                let at =
                    OF_A_REPLICA.iter().position(|known| *known == word).ok_or_else(unknown)?;
                Ok(self.parts(place)[at].clone())
            }
            _ => Err(unknown()),
        }
    }

    /// The values of [`OF_A_REPLICA`].
    pub(super) fn parts(&self, (service, index): Place) -> [String; 4] {
        let before: u16 = self.0[..service].iter().map(|(_, count)| count).sum();
        let (name, number) = (&self.0[service].0, index + 1);
        [
            format!("{name}-{number}"),
            number.to_string(),
            index.to_string(),
            address_of(before + number).to_string(),
        ]
    }
}
