//! What SQL statements can change, from their words and the state of their transaction.
//!
//! `explore` tries fewer faults where nothing changes. So a statement counts as a change whenever
//! its words leave a doubt, as with a call of an unknown function.

use starling_harness::internal::Effect;

/// The words of a query that stand before a parenthesis and change nothing: keywords, types, and
/// the usual built-in functions.
const PURE: &str = "abs all and any array array_agg as avg between bool_and bool_or by case cast \
    ceil char char_length coalesce concat convert count current_schema current_setting database \
    date date_trunc decimal distinct else except exists extract filter floor from greatest \
    group_concat having if ifnull in intersect join json_agg json_build_object json_extract \
    jsonb_agg jsonb_build_object lateral least length like lower max min not now nullif numeric on \
    or over rank round row row_number row_to_json select string_agg substr substring sum then \
    timestamp to_char to_json to_jsonb trim union unnest upper using values varchar version when \
    where";

/// What one statement does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verb {
    Begin,
    Commit,
    Rollback,
    Read,
    /// It changes rows, or may do so.
    Write,
    /// It may also commit, as `CALL` and MySQL's `CREATE TABLE` do.
    Other,
}

/// The statements of one request.
#[derive(Clone, Debug)]
pub(super) struct Statements(Vec<Verb>);

/// The state of a connection.
#[derive(Default)]
pub(super) struct Transaction {
    is_open: bool,
    /// Any statement opens a transaction, as in MySQL without `autocommit`.
    pub(super) is_implicit: bool,
    has_written: bool,
}

impl Statements {
    /// More statements than this count as one that may do anything.
    const COUNT_MAX: usize = 64;

    pub(super) fn parse(sql: &[u8]) -> Self {
        let Some(tokens) = tokens(sql) else { return Self::unknown() };
        let statements = tokens.split(|token| *token == b";").filter(|one| !one.is_empty());
        let verbs = Vec::from_iter(statements.take(Self::COUNT_MAX + 1).map(verb));
        if verbs.len() > Self::COUNT_MAX { Self::unknown() } else { Self(verbs) }
    }

    pub(super) fn unknown() -> Self {
        Self(vec![Verb::Other])
    }
}

impl Transaction {
    /// Notes that the client sends `statements`. Returns what they can change.
    pub(super) fn run(&mut self, statements: &Statements) -> Effect {
        let mut most = Effect::Read;
        for verb in &statements.0 {
            most = most.max(self.run_one(*verb));
        }
        most
    }

    /// The effect of a message that changes nothing by itself.
    pub(super) const fn idle_effect(&self) -> Effect {
        if self.is_open { Effect::Uncommitted } else { Effect::Read }
    }

    /// Notes what the server reports.
    pub(super) const fn set_open(&mut self, is_open: bool) {
        self.has_written &= is_open;
        self.is_open = is_open;
    }

    fn run_one(&mut self, verb: Verb) -> Effect {
        match verb {
            // A second `BEGIN` commits in MySQL.
            Verb::Begin if self.has_written => Effect::Lasting,
            Verb::Begin => {
                self.is_open = true;
                Effect::Uncommitted
            }
            Verb::Commit | Verb::Rollback => {
                // Without `is_open`, the server has not told what came before.
                let is_change = verb == Verb::Commit && (self.has_written || !self.is_open);
                self.set_open(false);
                if is_change { Effect::Lasting } else { Effect::Read }
            }
            Verb::Read | Verb::Write if self.is_open || self.is_implicit => {
                self.is_open = true;
                self.has_written |= verb == Verb::Write;
                Effect::Uncommitted
            }
            Verb::Read => Effect::Read,
            Verb::Write | Verb::Other => {
                self.has_written = self.is_open;
                Effect::Lasting
            }
        }
    }
}

fn verb(tokens: &[&[u8]]) -> Verb {
    let has = |words: &str| tokens.iter().any(|token| is_among(token, words));
    let first = tokens.iter().find(|token| **token != b"(").copied().unwrap_or_default();
    if is_among(first, "begin start") && !has("atomic slave replica") {
        Verb::Begin
    } else if is_among(first, "commit end") {
        Verb::Commit
    } else if is_among(first, "rollback abort") && !has("to prepared") {
        Verb::Rollback
    } else if is_among(first, "select with values show set savepoint release") {
        if has("global persist password autocommit") && is_among(first, "set") {
            return Verb::Other;
        }
        let is_call = |pair: &[&[u8]]| {
            pair[1] == b"(" && pair[0].iter().all(is_of_word) && !is_among(pair[0], PURE)
        };
        let may_write = has("insert update delete merge into") || tokens.windows(2).any(is_call);
        if may_write { Verb::Write } else { Verb::Read }
    } else if is_among(first, "insert update delete replace merge") {
        Verb::Write
    } else {
        Verb::Other
    }
}

fn is_among(token: &[u8], words: &str) -> bool {
    words.split(' ').any(|word| word.as_bytes().eq_ignore_ascii_case(token))
}

const fn is_of_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'"' | b'`' | 0x80..)
}

/// The words and signs of `sql`, without literals and comments. `None`: dialects read it in
/// different ways, or it is too long.
fn tokens(sql: &[u8]) -> Option<Vec<&[u8]>> {
    const TOKENS_MAX: usize = 100_000;
    let (mut tokens, mut rest) = (Vec::new(), sql);
    let behind = |rest: &[u8], from: usize, end: &[u8]| {
        memchr::memmem::find(&rest[from..], end).map(|at| from + at + end.len())
    };
    while tokens.len() < TOKENS_MAX {
        let len = match rest {
            [] => return Some(tokens),
            [b'/', b'*', b'!' | b'M', ..] | [b'$', b'$', ..] => return None,
            [b'/', b'*', ..] => behind(rest, 2, b"*/")?,
            [b'-', b'-', ..] => behind(rest, 2, b"\n").unwrap_or(rest.len()),
            // Only some dialects escape a quote with a backslash.
            [b'\'', ..] => behind(rest, 1, b"'").filter(|len| rest[len - 2] != b'\\')?,
            [first, ..] if first.is_ascii_whitespace() => 1,
            _ => {
                let len = rest.iter().take_while(|byte| is_of_word(byte)).count().max(1);
                tokens.push(&rest[..len]);
                len
            }
        };
        rest = &rest[len..];
    }
    None
}

#[cfg(test)]
mod tests {
    use super::Effect::{Lasting, Read, Uncommitted};
    use super::*;

    fn effects<const N: usize>(requests: [&str; N]) -> [Effect; N] {
        let mut transaction = Transaction::default();
        requests.map(|sql| transaction.run(&Statements::parse(sql.as_bytes())))
    }

    #[test]
    fn only_a_plain_query_is_a_read() {
        for sql in [
            "select count(*) from a where b in (1, 2) and c = 'delete; f()' -- update",
            "/* app */ (SELECT 1) UNION (SELECT \"update\" FROM a);",
            "SET search_path = a",
            "",
        ] {
            assert_eq!(effects([sql]), [Read], "{sql}");
        }
        for sql in [
            "SELECT enqueue('mail')",
            "SELECT \"jobs\".\"add\" (1)",
            "WITH gone AS (DELETE FROM a RETURNING b) SELECT * FROM gone",
            "SELECT 1; INSERT INTO a VALUES (1)",
            "SELECT 'a\\', f(), '",
            "SELECT 1 INTO a",
            "SET GLOBAL a = 1",
            "CALL a()",
            "SELECT '",
        ] {
            assert_eq!(effects([sql]), [Lasting], "{sql}");
        }
    }

    #[test]
    fn a_transaction_takes_effect_with_its_commit() {
        let all =
            ["BEGIN", "UPDATE a SET b = 1", "ROLLBACK TO c", "SELECT 1", "COMMIT", "SELECT 1"];
        assert_eq!(effects(all), [Uncommitted, Uncommitted, Lasting, Uncommitted, Lasting, Read]);
        assert_eq!(effects(["BEGIN", "SELECT 1", "COMMIT"]), [Uncommitted, Uncommitted, Read]);
        assert_eq!(effects(["BEGIN", "SELECT f()", "END"]), [Uncommitted, Uncommitted, Lasting]);
        assert_eq!(effects(["BEGIN; DELETE FROM a", "ROLLBACK"]), [Uncommitted, Read]);
        assert_eq!(effects(["BEGIN; DELETE FROM a; COMMIT"]), [Lasting]);
    }
}
