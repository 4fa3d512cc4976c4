//! A part of the file, and its meaning as a number, a time or a size.
//!
//! [`shape`](super::shape) has checked the tree, so asking a list for its text needs no error.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use super::{Problem, Read};

/// The file that a node is from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) file: PathBuf,
    /// Where its relative paths begin.
    pub(super) folder: PathBuf,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) origin: Option<&'static Origin>,
    pub(super) line: usize,
    pub(super) value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// With its spelling, since `null` may be the argument of a command.
    Null(String),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

impl Default for Value {
    fn default() -> Self {
        Self::Null(String::new())
    }
}

impl Node {
    /// Another value at the same place.
    pub(super) const fn with(&self, value: Value) -> Self {
        Self { origin: self.origin, line: self.line, value }
    }

    pub(super) fn with_text(&self, text: &str) -> Self {
        self.with(Value::Text(text.to_owned()))
    }

    /// True if the name of its file says that it was written for Compose.
    pub(super) fn is_for_compose(&self) -> bool {
        self.origin
            .and_then(|own| own.file.file_name())
            .is_some_and(|name| name.to_string_lossy().contains("compose"))
    }

    pub(super) fn problem(&self, text: impl Into<String>) -> Problem {
        Problem { origin: self.origin, ..Problem::new(self.line, text) }
    }

    pub(super) fn refuse<T>(&self, text: impl Into<String>) -> Read<T> {
        Err(self.problem(text))
    }

    pub(super) const fn is_null(&self) -> bool {
        matches!(self.value, Value::Null(_))
    }

    pub(super) const fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    pub(super) const fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    /// Empty for a list or a map.
    pub(super) fn text(&self) -> &str {
        if let Value::Text(text) | Value::Null(text) = &self.value { text } else { "" }
    }

    /// The elements of a list. Any other value stands for a list of itself.
    pub(super) fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { std::slice::from_ref(self) }
    }

    pub(super) fn entries(&self) -> &[(Self, Self)] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// A key without a value counts as missing.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let found = self.entries().iter().find(|(known, _)| known.text() == key);
        found.map(|(_, value)| value).filter(|value| !value.is_null())
    }

    pub(super) const fn entries_mut(&mut self) -> Option<&mut Vec<(Self, Self)>> {
        if let Value::Map(entries) = &mut self.value { Some(entries) } else { None }
    }

    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.entries_mut()?
            .iter_mut()
            .find(|(known, _)| known.text() == key)
            .map(|(_, value)| value)
    }

    /// Removes `key`, and returns its value if it has one.
    pub(super) fn take(&mut self, key: &str) -> Option<Self> {
        let at = self.entries().iter().position(|(known, _)| known.text() == key)?;
        Some(self.entries_mut()?.remove(at).1).filter(|value| !value.is_null())
    }

    /// Sets `key`, if this is a map.
    pub(super) fn set(&mut self, key: &str, value: Self) {
        self.take(key);
        if let Some(entries) = self.entries_mut() {
            entries.push((value.with_text(key), value));
        }
    }

    pub(super) fn need(&self, key: &str) -> Read<&Self> {
        self.get(key).ok_or_else(|| self.problem(format!("`{key}` is missing here")))
    }

    pub(super) fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    pub(super) fn entries_of(&self, key: &str) -> &[(Self, Self)] {
        self.get(key).map_or(&[], Self::entries)
    }

    /// Reads the value of `key`, if it is there.
    pub(super) fn optional<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Self) -> Read<T>,
    ) -> Read<Option<T>> {
        self.get(key).map(read).transpose()
    }

    pub(super) fn flag(&self) -> Read<bool> {
        match self.text().to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(true),
            "false" | "no" | "off" => Ok(false),
            _ => self.refuse(format!("`{}` is neither true nor false", self.text())),
        }
    }

    /// True if `key` is there, and true.
    pub(super) fn is_on(&self, key: &str) -> Read<bool> {
        Ok(self.optional(key, Self::flag)? == Some(true))
    }

    pub(super) fn number(&self, range: RangeInclusive<u16>) -> Read<u16> {
        let (text, least, most) = (self.text(), range.start(), range.end());
        let number = text.trim().parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| self.problem(format!("`{text}` is no number from {least} to {most}")))
    }

    /// A time from `least_ms` to an hour.
    pub(super) fn time(&self, least_ms: u64) -> Read<Duration> {
        let time = starling_harness::cli::parse_duration(&self.text().trim().to_lowercase());
        let (time, least) =
            (time.map_err(|why| self.problem(why))?, Duration::from_millis(least_ms));
        if time < least || time > Duration::from_secs(3_600) {
            return self.refuse(format!("`{}` is no time from {least:?} to 1h", self.text()));
        }
        Ok(time)
    }

    /// A size from 1 to `most` bytes. As in Compose, each unit is 1,024 of the one before.
    pub(super) fn bytes(&self, most: u64) -> Read<u64> {
        let text = self.text().trim().to_lowercase();
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let unit = unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(unit);
        let power = ["", "k", "m", "g"].iter().position(|known| *known == unit);
        let bytes = number.trim().parse::<f64>().ok().zip(power);
        match bytes.map(|(number, power)| (number * f64::from(1 << (10 * power))) as u64) {
            Some(bytes) if (1..=most).contains(&bytes) => Ok(bytes),
            Some(_) => self.refuse(format!("`{}` is no size from 1 to {most} bytes", self.text())),
            None => self.refuse(format!("`{}` is no size: use 512, 64KiB or 2GiB", self.text())),
        }
    }

    /// The words of a list, or of a text that is split as a shell would split it.
    pub(super) fn words(&self) -> Read<Vec<String>> {
        if self.is_list() {
            return Ok(self.items().iter().map(|word| word.text().to_owned()).collect());
        }
        shlex::split(self.text()).ok_or_else(|| self.problem("a quote is not closed"))
    }

    /// Replaces each text but the keys.
    pub(super) fn rewrite(
        &mut self,
        change: &mut impl FnMut(&Self) -> Result<String, String>,
    ) -> Read<()> {
        match &mut self.value {
            Value::Null(_) => Ok(()),
            Value::Text(_) => {
                self.value = Value::Text(change(self).map_err(|why| self.problem(why))?);
                Ok(())
            }
            Value::List(items) => items.iter_mut().try_for_each(|item| item.rewrite(change)),
            Value::Map(entries) => {
                entries.iter_mut().try_for_each(|(_, value)| value.rewrite(change))
            }
        }
    }

    /// About the bytes of memory that it takes.
    pub(super) fn weight(&self) -> usize {
        size_of::<Self>() + self.text().len() + self.children().map(Self::weight).sum::<usize>()
    }

    /// The levels of lists and maps.
    pub(super) fn depth(&self) -> usize {
        usize::from(self.is_list() || self.is_map())
            + self.children().map(Self::depth).max().unwrap_or(0)
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        let items = if self.is_list() { self.items() } else { &[] };
        items.iter().chain(self.entries().iter().flat_map(|(key, value)| [key, value]))
    }
}
