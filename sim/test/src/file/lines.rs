//! Finds a command that was meant as a shell script, with one command on each line.
//!
//! No shell runs it, so its later lines are only arguments of the first. Many programs ignore
//! those, and a test would pass without having run.

use super::node::Node;
use super::{Context, Read};

/// Refuses a later line that begins with the program again. It warns of any other line that could
/// be a command, since that may be a plain argument too.
pub(super) fn check(context: &Context<'_>, command: &Node) -> Read<()> {
    let words = first_words(command.text());
    let Some((program, later)) = words.split_first() else { return Ok(()) };
    let text = |word: &str| {
        format!(
            "the line with `{word}` is no command, but more arguments of the first line. To run \
             each line, write [sh, -ec, \"…\"]"
        )
    };
    if later.contains(program) {
        return command.refuse(text(program));
    } else if let Some(word) = later.iter().find(|word| !word.starts_with('-')) {
        context.warn(command.problem(format!("warning: {}. Else indent it", text(word))));
    }
    Ok(())
}

/// The first word of each line that is not indented, quoted, or continued by a backslash.
fn first_words(text: &str) -> Vec<String> {
    /// A quote is read again for each of its lines, so this bounds the time.
    const LINES_MAX: usize = 200;
    let (mut all, mut open) = (Vec::new(), String::new());
    for line in text.lines().take(LINES_MAX) {
        open += line;
        let Some(words) = shlex::split(&open) else {
            open.push('\n');
            continue;
        };
        if !std::mem::take(&mut open).starts_with(char::is_whitespace) {
            all.extend(words.into_iter().next());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::first_words;

    #[test]
    fn only_a_line_that_could_be_a_command_counts() {
        assert_eq!(first_words("a 1\r\n\n# why\nb 2\n"), ["a", "b"]);
        for text in ["a \\\na", "a\n  a", "a -c '\na\n'"] {
            assert_eq!(first_words(text), ["a"], "{text}");
        }
    }
}
