//! Writes plans as JSON with one operation and one fault on each line, so that a person can read a
//! plan, delete lines from it, and compare two plans.

use serde::Serialize;

use super::Header;

/// The first fields of a plan file.
pub fn header(version: u32, header: &Header) -> Vec<String> {
    let Header { seed, about, guards, expect, mutant } = header;
    let mut fields = vec![field("version", &version), field("seed", seed)];
    fields.extend((!about.is_empty()).then(|| field("about", about)));
    fields.extend((!guards.is_empty()).then(|| field("guards", guards)));
    fields.extend(expect.iter().map(|expect| field("expect", expect)));
    fields.extend(mutant.iter().map(|mutant| field("mutant", mutant)));
    fields
}

fn compact(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a plan has string keys alone, so it can be written")
}

/// A plan file with these fields; ends with a newline.
pub fn object(fields: &[String]) -> String {
    format!("{{\n{}\n}}\n", fields.join(",\n"))
}

/// A field on one line.
pub fn field(name: &str, value: &impl Serialize) -> String {
    format!("  \"{name}\": {}", compact(value))
}

/// A list with one element on each line.
pub fn lines(name: &str, values: &[impl Serialize]) -> String {
    if values.is_empty() {
        return format!("  \"{name}\": []");
    }
    let rows: Vec<String> = values.iter().map(|v| format!("    {}", compact(v))).collect();
    format!("  \"{name}\": [\n{}\n  ]", rows.join(",\n"))
}
