//! What the declaration of an event says, as data, and the lists that follow from it.

use crate::Meaning;

/// What the simulator does with an event, beside adding it to the trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Nothing. Checks and pages can read it.
    Step,
    /// A sweep reports it if it never happened. If nodes emit it, a plan can tie a fault to it.
    Counted,
    /// The same, and seeds draw such faults. So one more of these changes the plans of seeds.
    Trigger,
    /// A node has checked its own work, and found it wrong: a violation.
    SelfCheck,
    /// A buggify point, which a plan can switch on.
    Rare,
}

/// The declaration of an event.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The name in traces.
    pub name: &'static str,
    /// What the simulator does with it.
    pub role: Role,
    /// What the machine does, as the rest of a sentence. `{field}` stands for a field.
    pub words: &'static str,
    /// The fields in the token and in the detail, with their names.
    pub fields: [Option<(&'static str, Meaning)>; 2],
}

impl Kind {
    /// # Panics
    /// If `words` name a field that is not there. In a declaration, that is a compile error.
    pub const fn new(
        name: &'static str,
        role: Role,
        words: &'static str,
        fields: [Option<(&'static str, Meaning)>; 2],
    ) -> Self {
        let mut text = words.as_bytes();
        while let [letter, rest @ ..] = text {
            let is_known =
                *letter != b'{' || is_named(fields[0], rest) || is_named(fields[1], rest);
            assert!(is_known, "the words of an event name a field that it does not have");
            text = rest;
        }
        Self { name, role, words, fields }
    }

    /// The event in words. `show` gives the text of a field.
    pub fn tell(&self, numbers: [u64; 2], show: &dyn Fn(Meaning, u64) -> String) -> String {
        let mut parts = self.words.split('{');
        let mut told = parts.next().unwrap_or_default().to_owned();
        for (name, rest) in parts.filter_map(|part| part.split_once('}')) {
            for (field, number) in self.fields.iter().zip(numbers) {
                told.extend(field.filter(|f| f.0 == name).map(|f| show(f.1, number)));
            }
            told.push_str(rest);
        }
        told
    }
}

/// True if `text` begins with the name of `field` and a closing brace.
const fn is_named(field: Option<(&str, Meaning)>, text: &[u8]) -> bool {
    let Some((name, _)) = field else { return false };
    matches!(after_common_start(name.as_bytes(), text), ([], [b'}', ..]))
}

const fn after_common_start<'a>(mut a: &'a [u8], mut b: &'a [u8]) -> (&'a [u8], &'a [u8]) {
    while let ([x, rest_a @ ..], [y, rest_b @ ..]) = (a, b)
        && *x == *y
    {
        (a, b) = (rest_a, rest_b);
    }
    (a, b)
}

/// The name of a type in `snake_case`, made at compile time.
#[derive(Debug)]
pub struct Name([u8; 40], usize);

impl Name {
    /// Converts `CamelCase`.
    pub const fn of(camel: &str) -> Self {
        let (mut text, mut snake, mut len) = (camel.as_bytes(), [b'_'; 40], 0);
        while let [letter, rest @ ..] = text {
            len += (len > 0 && letter.is_ascii_uppercase()) as usize;
            // In ASCII, this bit makes a letter small, and each digit has it.
            snake[len] = *letter | 0x20;
            (text, len) = (rest, len + 1);
        }
        Self(snake, len)
    }

    /// The name.
    pub const fn as_str(&self) -> &str {
        let Ok(name) = str::from_utf8(self.0.split_at(self.1).0) else { panic!("not ASCII") };
        name
    }
}

/// A list of names, made at compile time.
#[derive(Debug)]
pub struct Names([&'static str; 256], usize);

impl Names {
    /// The events of `modules` that have one of `roles`, in the order of their declarations.
    pub const fn of(mut modules: &[&[Kind]], roles: &[Role]) -> Self {
        let (mut names, mut len) = ([""; 256], 0);
        while let [module, later @ ..] = modules {
            let mut at = 0;
            while at < module.len() * roles.len() {
                let kind = &module[at / roles.len()];
                if kind.role as u8 == roles[at % roles.len()] as u8 {
                    names[len] = kind.name;
                    len += 1;
                }
                at += 1;
            }
            modules = later;
        }
        Self(names, len)
    }

    /// Sorts them, by insertion.
    pub const fn sorted(mut self) -> Self {
        let mut next = 1;
        while next < self.1 {
            let (name, mut at) = (self.0[next], next);
            while at > 0 && is_before(name, self.0[at - 1]) {
                self.0[at] = self.0[at - 1];
                at -= 1;
            }
            self.0[at] = name;
            next += 1;
        }
        self
    }

    /// The names.
    pub const fn as_slice(&self) -> &[&'static str] {
        self.0.split_at(self.1).0
    }
}

const fn is_before(a: &str, b: &str) -> bool {
    match after_common_start(a.as_bytes(), b.as_bytes()) {
        ([x, ..], [y, ..]) => *x < *y,
        (_, rest) => !rest.is_empty(),
    }
}
