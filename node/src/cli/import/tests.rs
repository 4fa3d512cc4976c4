//! Tests of what an import reads and decides.

use proptest::prelude::*;

use super::csv::Quoting;
use super::entry::{Place, RECORD_BYTES_MAX};
use super::*;

#[test]
fn repeated_key_waits_for_the_write_before_it() {
    let entry =
        |key: &str| Entry::of_record(Place::line(1), key.to_owned(), "1".to_owned()).unwrap();
    let keys = |entries: &[Entry]| entries.iter().map(|entry| &*entry.key).collect::<String>();
    let mut entries = Vec::from(["a", "b", "a", "b", "a", "c"].map(entry));
    let round = next_round(&mut entries, &["b".to_owned()].into());
    assert_eq!((&*keys(&round), &*keys(&entries)), ("abbc", "aa"));
}

#[test]
fn line_with_many_small_parts_is_refused_or_read_in_part() {
    let siblings = format!(r#"{{"key":"a","siblings":[{}{{}}]}}"#, "{},".repeat(999_999));
    assert!(export(siblings).contains("it has 1000000 siblings, and at most"));
    let misspelled = export(r#"{"key":"a","siblings":[{"value":1},{"val":2}]}"#);
    assert!(misspelled.contains("line 1 ") && misspelled.contains("a sibling has no value"));
    let fields: String = (0..999).map(|at| format!(r#""f{at}":0,"#)).collect();
    let line = "{\"key\":\"a\",\"etag\":\"7\",\"value\":1}\n";
    assert!(export(line.replace('{', &format!("{{{fields}"))).contains("no export line has"));
    assert!(records(format!(r#"{{{fields}"id":7}}"#)).starts_with(r#"{"key":"7","#));
}

/// Returns the export lines and the messages that a file gives.
fn read_with(file: impl AsRef<[u8]>, options: &Options) -> String {
    let mut all = String::new();
    let read = Source::open(file.as_ref(), options).and_then(|mut source| {
        while let Some(Found { entry, error, warning }) = source.next()? {
            all.extend(warning.map(|warning| format!("warning: {warning}\n")));
            all.extend(error.map(|error| error + "\n"));
            all.extend(entry.map(|entry| entry.to_line()));
        }
        Ok(())
    });
    all + &read.err().map(|error| format!("stopped: {error}\n")).unwrap_or_default()
}

fn export(file: impl AsRef<[u8]>) -> String {
    read_with(file, &Options::default())
}

fn by_id() -> Options {
    Options { key: Some("id".to_owned()), ..Options::default() }
}

fn records(file: impl AsRef<[u8]>) -> String {
    read_with(file, &by_id())
}

#[test]
fn nothing_is_changed_or_dropped_unless_the_user_asks() {
    let file = "id,text \n 1,  a \nid,text \n";
    let all = [by_id(), Options { verbatim: true, ..by_id() }, Options { tidy: true, ..by_id() }];
    insta::assert_snapshot!(all.map(|options| read_with(file, &options)).join("\n"), @r#"
    warning: line 1 has whitespace around a cell, which is kept here and in later lines: --tidy removes it
    {"key":" 1","value":{"id":" 1","text ":"  a "}}
    line 3 repeats the header: --tidy skips such rows, and --verbatim imports them

    {"key":" 1","value":{"id":" 1","text ":"  a "}}
    {"key":"id","value":{"id":"id","text ":"text "}}

    {"key":"1","value":{"id":"1","text":"a"}}
    warning: line 3 is skipped: it repeats the header
    "#);
    let misspelt = export(r#"{"key":"a","siblings":[{"value":1,"TTL":60}]}"#);
    assert!(misspelt.starts_with(r#"line 1 has "TTL", which no export line has"#), "{misspelt}");
}

#[test]
fn lines_of_an_export_are_read() {
    insta::assert_snapshot!(export(r#"
{"key":"a","value":null,"context":"c"}
{"key":"b","value":{"n": 1.50, "m": 1e400},"expires_at":"1970-01-01T00:00:00.009Z"}
{"key":"c","siblings":[{"value":1,"written_at":"2030-01-01T00:00:00.000Z"},{"deleted":true}]}
{"key":"d","value":1,"ttl":60}
{"key":"e","value":1,"ttl":60,"expires_at":"2030-01-01T01:00:00+01:00"},
{"key":"f","ttl":"2h","siblings":[{"value":1},{"value":2,"ttl":5.0,"note":1}]}
{"key":"g","value":1,"note":2,"expires":60}
"#), @r#"
    {"key":"a","value":null}
    {"key":"b","value":{"n": 1.50, "m": 1e400},"expires_at":"1970-01-01T00:00:00.009Z"}
    {"key":"c","value":1}
    {"key":"d","value":1,"ttl":60}
    {"key":"e","value":1,"expires_at":"2030-01-01T00:00:00.000Z"}
    line 7 has "note", which no export line has: an expiry is ttl or expires_at. To store whole records, add --key FIELD
    line 8 has "expires", "note", which no export line has: an expiry is ttl or expires_at. To store whole records, add --key FIELD
    "#);
}

#[test]
fn every_bad_line_is_named() {
    insta::assert_snapshot!(export(r#"ey":"cut","value":1}
{"key":"a","value":
{"value":1}
{"key":7,"value":1}
{"key":"a","value":NaN}
{"key":"a","value":1,"expires_at":"soon\u001b"}
{"key":"a","value":1,"expires_at":"2030-01-01T00:00:00"}
{"key":"a","value":1,"expires_at":"9999-12-31T23:59:59Z"}
{"key":"a","value":1,"ttl":0}
{"key":"a","value":{"n":1, }}
{"key":"good","value":1}
"#), @r#"
    line 1 is not a JSON object: ey":"cut","value":1}
    line 2 is not JSON: it ends before its closing quote or brace
    line 3 needs a key, and a value or siblings, but has "value": to store whole records, add --key FIELD
    line 4 has a key that is not a string: put it in quotes
    line 5 is not JSON: expected value, at: NaN}
    line 6 expires at soon\u{1b}: write a date, a time and a zone, such as 2030-01-31T12:00:00Z
    line 7 expires at 2030-01-01T00:00:00: add the time zone, such as Z or +01:00
    line 8 expires in more than 100 years: leave expires_at out
    line 9 has the ttl 0; allowed: whole seconds from 1 to 3153600000, or such as "12h"
    line 10 is not JSON: trailing comma, at: }}
    {"key":"good","value":1}
    "#);
}

#[test]
fn every_layout_and_encoding_of_json_gives_the_same_values() {
    let [one, two] = [r#"{"id":"é ]}","n":[{"a":"\" "}]}"#, r#"{"id":12345678901234567890123}"#];
    let expected = format!(
        "{{\"key\":\"é ]}}\",\"value\":{one}}}\n\
         {{\"key\":\"12345678901234567890123\",\"value\":{two}}}\n"
    );
    let pretty = "{\n\"id\": \"é ]}\",\n\"n\": [\n{\n\"a\":\n\"\\\" \"\n}\n]\n}";
    for file in [
        format!("{one}\n{two}"),
        format!("\u{feff}{one}\r\n \r\n\u{feff}{two}\r\n"),
        format!("```json\r// users\r{one},\r{two}\r```"),
        format!("[{one},{two}]"),
        format!("[{one},\n# last\n{two}]"),
        format!("[\n{pretty},\n// last\n{two},\n]\n"),
        format!("{pretty}\n{two}\n"),
    ] {
        assert_eq!(records(&file), expected, "{file}");
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let marked = format!("\u{feff}{}", file.trim_start_matches('\u{feff}'));
            assert_eq!(records(marked.encode_utf16().flat_map(unit).collect::<Vec<_>>()), expected);
        }
    }
}

#[test]
fn bad_item_of_an_array_does_not_hide_the_others() {
    insta::assert_snapshot!(records(r#"[
  {"id":"a},
  {"id":"b"}, null, {"id":1.5}, {"ID":"c"},
  {"id":"d","n":{"m":1}},"more":2},
  {
    "id": “e”
  },
  {"id":"f"}
"#), @r#"
    line 2 (item 1) is not JSON: it ends before its closing quote or brace
    {"key":"b","value":{"id":"b"}}
    line 3 (item 3) is not a JSON object: null
    line 3 (item 4) has 1.5 in "id": a key is a string or a whole number
    line 3 (item 5) has no field "id", but "ID"
    line 4 (item 6) is not JSON: trailing characters, at: ,"more":2}
    line 5 (item 7) is not JSON: expected value in line 6, at: “e”
    {"key":"f","value":{"id":"f"}}
    stopped: it ends before the ] of its array: is it cut?
    "#);
}

#[test]
fn every_layout_of_a_table_gives_the_same_values() {
    let expected = concat!(
        r#"{"key":"007","value":{"id":"007","name":"Zoë, \"Z\"","n":"1.50"}}"#,
        "\n",
        r#"{"key":"b","value":{"id":"b","name":" two\nlines","n":""}}"#,
        "\n"
    );
    let table = "id¦name¦n¶007¦\"Zoë, \"\"Z\"\"\"¦1.50¶b¦\" two\nlines\"¦¶";
    for separator in [",", ";", "\t", "|", " , "] {
        for end in ["\n", "\r\n", "\r", "¦\n", "\n\n¦¦\n  \n"] {
            for title in ["", "[Users]¶¶", "id¦7¦¶\"Sales\" report¶", "Details¦¦Values¶"] {
                let file = format!("{title}{table}").replace('¶', end).replace('¦', separator);
                let read = read_with(&file, &Options { tidy: separator == " , ", ..by_id() });
                let values = read.split_inclusive('\n').filter(|line| !line.contains("skipped"));
                assert_eq!(values.collect::<String>(), expected, "{file}");
            }
        }
    }
    let one = "{\"key\":\"a\",\"value\":{\"column 1\":\"0\",\"ID\":\"a\"}}\n";
    assert!(
        read_with(",ID\n0,a,\n\u{feff},ID\n0,a,\n", &Options { tidy: true, ..by_id() })
            .ends_with(&format!("{one}warning: line 3 is skipped: it repeats the header\n{one}"))
    );
    assert_eq!(read_with(":ID\n0:a", &Options { separator: Some(b':'), ..by_id() }), one);
    assert!(records("sep=:\n:ID\n0:a").ends_with(one));
}

#[test]
fn every_bad_row_is_named() {
    insta::assert_snapshot!(records(
        "id,n\n,kg\na\nb,1,5\nc,\"5\" nails\nd,\"open\ne,\"x\"\nf,5\" nails\nTotal,9\ng,\"open\nh,1\n"
    ), @r#"
    line 2 has no key: "id" is empty
    line 3 has 1 cell, and the header names 2
    line 4 has 3 cells, and the header names 2: put quotes around a cell that holds the separator
    line 5 has text after a closing quote: write a quote within quotes as ""
    line 6 opens a quote that is not closed, and takes all up to line 7
    {"key":"f","value":{"id":"f","n":"5\" nails"}}
    warning: line 9 looks like a row of totals, and is taken as a record
    {"key":"Total","value":{"id":"Total","n":"9"}}
    line 10 opens a quote that is never closed, so no later line is imported
    "#);
}

/// What each file gives, with the values alone in place of export lines.
fn tables(files: &[&str], options: &Options) -> String {
    let short = |line: &str| match line.split_once(",\"value\":") {
        Some((key, value)) => format!("{} {}\n", &key[7..], &value[..value.len() - 1]),
        None => format!("{line}\n"),
    };
    let read = |file: &&str| read_with(file, options).lines().map(short).collect::<String>();
    files.iter().map(read).collect::<Vec<_>>().join("--\n")
}

#[test]
fn later_header_changes_the_reading_only_if_it_has_another_width() {
    let files = [
        "id,name\n1,Mira\nname,id\nTomas,2\nid,name\n3,Bo\n",
        "id\tname\na\tMira\n\u{feff}\"Name\"\t\"ID\"\nTomas\tb\n",
        "id,name\n1,Mira\nid,age,name\n2,30,Tomas\n3,40,Bo\n4,50,Al\n",
        "id,2030,2031\na,1,2\n2031,id\n3,b\n",
        "id,name\n1,Mira\ncity,id\nOslo,2\n",
        "id,name\n1,Mira\nuid,name\n2,Tomas\n",
        "id,name,age\na,Mira,1\nname,id,city\nTomas,b,Oslo\n",
        "id,name\na,Mira\nid;name;age\nb;Ruiz, Tomas;3\n",
        "id,name\na,Mira\ncity,id\n",
        "id,name\n1,Mira\nnr,vorname\n",
    ];
    insta::assert_snapshot!(tables(&files, &by_id()), @r#"
    "1" {"id":"1","name":"Mira"}
    warning: line 3 looks like a header, and is taken as a record. The rows below it are read by line 1: if they are another table, import that by itself
    "name" {"id":"name","name":"id"}
    "Tomas" {"id":"Tomas","name":"2"}
    line 5 repeats the header: --tidy skips such rows, and --verbatim imports them
    "3" {"id":"3","name":"Bo"}
    --
    "a" {"id":"a","name":"Mira"}
    warning: line 3 looks like a header, and is taken as a record. The rows below it are read by line 1: if they are another table, import that by itself
    "Name" {"id":"Name","name":"ID"}
    "Tomas" {"id":"Tomas","name":"b"}
    --
    "1" {"id":"1","name":"Mira"}
    warning: line 3 is a new header: the rows below it have "id", "age", "name"
    "2" {"id":"2","age":"30","name":"Tomas"}
    "3" {"id":"3","age":"40","name":"Bo"}
    "4" {"id":"4","age":"50","name":"Al"}
    --
    "a" {"id":"a","2030":"1","2031":"2"}
    warning: line 3 is a new header: the rows below it have "2031", "id"
    "b" {"2031":"3","id":"b"}
    --
    "1" {"id":"1","name":"Mira"}
    warning: line 3 may be a header or a note, since the keys above it are numbers, and is taken as a record
    "city" {"id":"city","name":"id"}
    "Oslo" {"id":"Oslo","name":"2"}
    --
    "1" {"id":"1","name":"Mira"}
    warning: line 3 may be a header or a note, since the keys above it are numbers, and is taken as a record
    "uid" {"id":"uid","name":"name"}
    "2" {"id":"2","name":"Tomas"}
    --
    "a" {"id":"a","name":"Mira","age":"1"}
    warning: line 3 looks like a header, and is taken as a record. The rows below it are read by line 1: if they are another table, import that by itself
    "name" {"id":"name","name":"id","age":"city"}
    "Tomas" {"id":"Tomas","name":"b","age":"Oslo"}
    --
    "a" {"id":"a","name":"Mira"}
    stopped: line 3 looks like the header of another table than line 1: import that part as a file of its own
    --
    "a" {"id":"a","name":"Mira"}
    warning: line 3 may be a header, since it has the name of a column, and is taken as a record
    "city" {"id":"city","name":"id"}
    --
    "1" {"id":"1","name":"Mira"}
    warning: line 3 may be a header or a note, since the keys above it are numbers, and is taken as a record
    "nr" {"id":"nr","name":"vorname"}
    "#);
}

#[test]
fn cell_that_lacks_its_quotes_is_named() {
    let files = [
        "id,price,note\n1,12,50,\n2,7,25,\n3,8,\n",
        "id,price,note\n1,$1,200.50,\n",
        "id,name,note\n1,Holm, Mira,\n",
        "id,price,note,\n1,12,a\n2,7,25,\n3,8,b\n",
        "id;name;note\n1;a;b;\n2;c;d;\n",
        "id,n,m\n1,12,50,\n2,7,,\n",
    ];
    insta::assert_snapshot!(tables(&files, &by_id()), @r#"
    line 2 has 4 cells, and the header names 3: if "12,50" is one cell, put it in quotes. If not, end the header and each row with the same separators
    line 3 has 4 cells, and the header names 3: if "7,25" is one cell, put it in quotes. If not, end the header and each row with the same separators
    "3" {"id":"3","price":"8","note":""}
    --
    warning: line 2 ends with an extra separator, as it would if a cell lacked its quotes, and is taken as a record
    "1" {"id":"1","price":"$1","note":"200.50"}
    --
    warning: line 2 ends with an extra separator, as it would if a cell lacked its quotes, and is taken as a record
    "1" {"id":"1","name":"Holm","note":" Mira"}
    --
    "1" {"id":"1","price":"12","note":"a"}
    line 3 has 4 cells, and the header names 3: if "7,25" is one cell, put it in quotes. If not, end the header and each row with the same separators
    "3" {"id":"3","price":"8","note":"b"}
    --
    warning: line 2 ends with an extra separator, as it would if a cell lacked its quotes, and is taken as a record
    "1" {"id":"1","name":"a","note":"b"}
    "2" {"id":"2","name":"c","note":"d"}
    --
    warning: line 2 ends with an extra separator, as it would if a cell lacked its quotes, and is taken as a record
    "1" {"id":"1","n":"12","m":"50"}
    "2" {"id":"2","n":"7","m":""}
    "#);
}

#[test]
fn stray_quotes_swallow_no_rows_silently() {
    let tsv = "id\tsize\na\t\"big\nb\tsmall\nc\t12\"\nd\t1\n";
    let files = [
        tsv,
        "id,size,n\r\n1,\"big,1\r\n\r\n2,small,2\r\n3,12\",3\r\n",
        "id,size,n\n1,\"big,1\n2,small,12\"\n",
        "id,size\n1,\"\n2,\"\n",
        "id;size\na;\"big\nb;small\nc;12\"\n",
        "id\n\"a\nb\"\n",
        "id\t\"size\n1\t12\"\n2\tx\n",
        "id,size\na,\"big\nb,12\"\n",
        "id\tsize\na\t\"big\" one\n",
    ];
    insta::assert_snapshot!(tables(&files, &by_id()), @r#"
    warning: line 2 opens a quote that takes the lines up to 4 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "a" {"id":"a","size":"big\nb\tsmall\nc\t12"}
    "d" {"id":"d","size":"1"}
    --
    warning: line 2 opens a quote that takes the lines up to 5 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "1" {"id":"1","size":"big,1\r\n\r\n2,small,2\r\n3,12","n":"3"}
    --
    line 2 has 2 cells, and the header names 3: a quote in it takes all up to line 3
    --
    warning: line 2 opens a quote that takes the lines up to 3 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "1" {"id":"1","size":"\n2,"}
    --
    warning: line 2 opens a quote that takes the lines up to 4 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "a" {"id":"a","size":"big\nb;small\nc;12"}
    --
    warning: line 2 opens a quote that takes the lines up to 3 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "a\nb" {"id":"a\nb"}
    --
    warning: line 1 opens a quote that takes the lines up to 2 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "2" {"id":"2","size\n1\t12":"x"}
    --
    warning: line 2 opens a quote that takes the lines up to 3 as one cell. If they are rows, add --quoting none. If not, --quoting standard ends this warning
    "a" {"id":"a","size":"big\nb,12"}
    --
    line 2 has text after a closing quote: write a quote within quotes as "". If quotes are plain text in this file, add --quoting none
    "#);
    let with = |quoting| tables(&[tsv], &Options { quoting: Some(quoting), ..by_id() });
    insta::assert_snapshot!(with(Quoting::None) + &with(Quoting::Standard), @r#"
    "a" {"id":"a","size":"\"big"}
    "b" {"id":"b","size":"small"}
    "c" {"id":"c","size":"12\""}
    "d" {"id":"d","size":"1"}
    "a" {"id":"a","size":"big\nb\tsmall\nc\t12"}
    "d" {"id":"d","size":"1"}
    "#);
}

#[test]
fn rows_that_are_no_records_are_named() {
    let files = ["|id|n|\n|:--|--:|\n|1|2|\n", "id,n\n1,2\n1.2E+15,3\nSource: the 2030 census,\n"];
    insta::assert_snapshot!(tables(&files, &by_id()), @r#"
    line 2 underlines the header: --tidy skips such rows, and --verbatim imports them
    "1" {"id":"1","n":"2"}
    --
    "1" {"id":"1","n":"2"}
    warning: line 3 has the key "1.2E+15", which a spreadsheet may have rounded, and is taken as a record
    "1.2E+15" {"id":"1.2E+15","n":"3"}
    warning: line 4 may be a header or a note, since the keys above it are numbers, and is taken as a record
    "Source: the 2030 census" {"id":"Source: the 2030 census","n":""}
    "#);
}

#[test]
fn sound_files_that_resemble_damaged_ones_are_read_whole() {
    for (file, keys, warnings) in [
        ("id,address\n1,\"1 Main St\nSpringfield, IL\"\n2,\"Main St\nOslo,NO\"\n", "1 2", 1),
        ("id,address\na,\"Main St\nSpringfield, IL\"\n", "a", 0),
        ("id\tcode\tn\n1\t\"if x:\n\ty\"\t2\n", "1", 0),
        ("id\tcode\n1\t\"if x:\n\ty\"\n2\t\"a\nb\"\n", "1 2", 0),
        ("id,\"price\n(EUR, net)\"\n1,2\n", "1", 0),
        ("note,id\n\"milk, eggs\ntea\",1\n\"Hi,\nthanks\",2\n", "1 2", 1),
        ("id,label\nlabel,Id\ncity,Town\n", "label city", 1),
        ("id,phone,prefers\n1,555-1,mail\nguest,555-2,phone\n", "1 guest", 1),
        ("id,note\n1,\"Invoice sent\nTotal $1,200\"\n", "1", 1),
        ("id,n\n--,--\na,x;id;y;z\n", "-- a", 1),
        ("id,n,\na,1,x\nb,2,\nc,3,\n", "a b c", 1),
        ("id,n\na, 1\nb, 2\n", "a b", 1),
        ("id,lang\n1,en\n2,id\n", "1 2", 0),
        ("id,1,2\na,1,2\n3,2,1\n", "a 3", 0),
        ("id,n,m,\n1,12,50,\n", "1", 0),
        ("id,n,m\n1,12,50\nA7,3,x\n", "1 A7", 0),
        ("id,name\nen,English\nid,Indonesian\nit,Italian\n", "en id it", 1),
        ("id\nDE\nID\n", "DE ID", 1),
        ("id,yes,no\nen,yes,no\nde,ja,nein\n", "en de", 1),
        ("id,age,name\n1,30,Mira,\n2,40,Bo,\n", "1 2", 1),
        ("id,n,day\n1,30,2030-01-01,\n", "1", 1),
        ("id,zip,street\n1,12345,7 Main St,\n", "1", 1),
        ("id,x,n,m\n1,0.5,12,50,\n", "1", 1),
        ("id, n, m\n1, 12, 50,\n", "1", 2),
    ] {
        let read = tables(&[file], &by_id());
        let (warned, rest): (Vec<_>, Vec<_>) = read.lines().partition(|l| l.starts_with("warning"));
        let found: Vec<_> =
            rest.iter().map(|line| line.split('"').nth(1).unwrap_or(line)).collect();
        assert_eq!((&*found.join(" "), warned.len()), (keys, warnings), "{file}\n{read}");
    }
}

#[test]
fn unusable_file_is_refused_with_the_cause() {
    let all = [
        export("id,n\na,1\n"),
        records("Users\nuid;n\na;1\n"),
        records("id,n,n\na,1,2\n"),
        records(b"id,Gr\xf6\xdfe\n"),
        records(b"PK\x03\x04"),
        records("[".repeat(20_000)),
    ];
    insta::assert_snapshot!(all.concat(), @r#"
    stopped: it is not an export: for CSV, name the key column with --key FIELD
    stopped: none of the first 100 rows has a column "id"
      line 2 has "uid", "n"
    stopped: the header in line 1 has two columns "n": rename one
    stopped: none of the first 100 rows has a column "id"
      line 1 has bytes that are not valid text: save the file as UTF-8, or name its encoding, such as --encoding windows-1252
    stopped: it is a spreadsheet, a document or a ZIP archive: save it as CSV or plain text
    stopped: line 1 is nested deeper than 10000 levels
    "#);
}

#[test]
fn malformed_text_is_never_altered() {
    let (file, bad) = (b"id\nZo\xeb\nb\n", "line 2 has bytes that are not valid text");
    let unpaired = [0xfeff, 0x69, 0x64, 0x0a, 0xd800, 0x0a, 0x62].map(u16::to_le_bytes).concat();
    for read in [records(file), records(unpaired)] {
        assert!(read.starts_with(bad) && read.ends_with("{\"id\":\"b\"}}\n"), "{read}");
    }
    let western =
        Options { encoding: starling_text::Encoding::for_label(b"windows-1252"), ..by_id() };
    assert!(read_with(file, &western).starts_with("{\"key\":\"Zoë\""));
}

#[test]
fn long_line_is_skipped() {
    let long = format!("{{\"id\":\"{}\"}}\n{{\"id\":1}}", "x".repeat(RECORD_BYTES_MAX));
    let expected = "line 1 is longer than 8388608 bytes\n{\"key\":\"1\",\"value\":{\"id\":1}}\n";
    assert_eq!(records(long), expected);
}

proptest! {
    #[test]
    fn any_input_ends_and_gives_only_json(
        start in "|id,n\n|\\[\\{|\\{\n",
        rest in "(id|\"id\":1|[\\[\\]{}\",:;\\\\/ \r\né\u{feff}]){0,40}",
    ) {
        for line in records(start + &rest).lines().filter(|line| line.starts_with('{')) {
            prop_assert!(serde_json::from_str::<serde_json::Value>(line).is_ok(), "{}", line);
        }
    }
}

/// Cells that resemble names, numbers, totals, rulers, other separators and rows.
const CELL: &str = "(id|ID|name|Name|n|Total|--|12|50|\\$1|é|[,;|\t\" \n]|\r\n){0,4}";

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(4180),
        ..ProptestConfig::with_cases(1_000)
    })]

    #[test]
    fn any_valid_table_is_read_as_it_was_written(
        names in prop::sample::subsequence(vec!["name", "n", "12", "a;b"], 0..=4)
            .prop_map(|names| [names, vec!["id"]].concat())
            .prop_shuffle(),
        rows in prop::collection::vec(prop::collection::vec(CELL, 5), 1..6),
        (quotes_all, verbatim) in any::<(bool, bool)>(),
        end in "\r?\n",
    ) {
        let key_column = names.iter().position(|name| *name == "id").unwrap();
        let written = |cell: &String| {
            match quotes_all || cell.contains([',', '"', '\r', '\n']) {
                true => format!("\"{}\"", cell.replace('"', "\"\"")),
                false => cell.clone(),
            }
        };
        let (mut file, mut expected) = (names.join(","), Vec::new());
        for row in rows.iter().map(|row| &row[..names.len()]) {
            if !row[key_column].trim().is_empty() && (verbatim || row != names) {
                file += &(end.clone() + &row.iter().map(written).collect::<Vec<_>>().join(","));
                let value: std::collections::BTreeMap<_, _> = names.iter().zip(row).collect();
                expected.push(serde_json::json!({"key": row[key_column], "value": value}));
            }
        }
        let read = read_with(&file, &Options { verbatim, ..by_id() });
        let lines = read.lines().filter(|line| !line.starts_with("warning: line "));
        let found: Vec<serde_json::Value> =
            lines.map(|line| line.parse().unwrap_or(line.into())).collect();
        prop_assert_eq!(found, expected, "{:?}", file);
    }
}
