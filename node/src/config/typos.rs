//! Finds typing and pasting errors that the YAML parser reports with a misleading cause or line.
//!
//! A finding is only a suspicion, since a path may hold any character. So the caller uses it only
//! for a file that is refused, and only if the corrected text gives another result.

use super::ConfigErrors;
use super::settings::SECTIONS;
use crate::domain::text::is_invisible;

/// Returns `text` with its suspected errors corrected, and an error for each line that changed.
pub(super) fn correct(text: &str) -> (String, ConfigErrors) {
    let mut errors = ConfigErrors::default();
    let mut corrected = String::new();
    for (at, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
        let mut line = line.to_owned();
        for check in [code_fence, look_alikes, separator] {
            if let Some((better, problem)) = check(&line) {
                errors.add("", format!("line {} {problem}", at + 1));
                line = better;
            }
        }
        corrected.push_str(&line);
        corrected.push('\n');
    }
    (corrected, errors)
}

/// A corrected line, and what was wrong with it.
type Correction = Option<(String, String)>;

fn code_fence(line: &str) -> Correction {
    let problem = "is a Markdown code fence: remove it";
    line.trim_start().starts_with("```").then(|| (String::new(), problem.to_owned()))
}

fn look_alikes(line: &str) -> Correction {
    let meant = |letter: char| match letter {
        '“' | '”' | '„' => Some(("\"", "a curly quote", "type \"")),
        '‘' | '’' => Some(("'", "a curly quote", "type '")),
        '–' | '—' => Some(("-", "a long dash", "type -")),
        '：' => Some((":", "a full-width colon", "type :")),
        '，' => Some((",", "a full-width comma", "type ,")),
        _ if is_invisible(letter) => Some(("", "an invisible character", "remove it")),
        _ if letter.is_whitespace() && !letter.is_ascii() => {
            Some((" ", "a no-break or other special space", "type a plain space"))
        }
        _ => None,
    };
    let (code, comment) = line.split_at(line.find('#').unwrap_or(line.len()));
    let mut letters = code.chars().enumerate();
    let (at, letter, (_, name, fix)) = letters.find_map(|(at, c)| Some((at, c, meant(c)?)))?;
    let plain = |c: char| meant(c).map_or_else(|| c.to_string(), |(plain, ..)| plain.to_owned());
    let problem = format!("has {name} (U+{:04X}) in column {}: {fix}", u32::from(letter), at + 1);
    Some((code.chars().map(plain).collect::<String>() + comment, problem))
}

/// Finds `name:value` and `name = value`.
fn separator(line: &str) -> Correction {
    let (before, value) = line.split_once([':', '='])?;
    let name = before.trim().trim_start_matches("- ");
    let mut settings = SECTIONS.iter().flat_map(|section| section.settings);
    let is_right = line[before.len()..].starts_with(':')
        && value.chars().next().is_none_or(char::is_whitespace);
    if is_right || !settings.any(|setting| setting.name == name) {
        return None;
    }
    let corrected = format!("{}: {}", before.trim_end(), value.trim_start());
    Some((corrected, format!("needs a colon and a space after {name}")))
}
