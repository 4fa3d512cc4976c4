//! `cargo book` builds the manual as a website with search, in `target/book`.
//!
//! The pages live beside the code, and mdBook wants them in a folder of their own. So this copies
//! them there, and points their links to source files back to the checkout, or to a given URL.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: cargo book [URL]
URL  where the repository's files are served, for links to the code; default: this checkout";

const CONTENTS: &str = "node/docs/SUMMARY.md";

const INSTALL: &str = "install mdbook@0.5.2 --locked --debug --no-default-features \
                       --features search --root target/tools";

/// The default preprocessors would rename each README, and so break the links to it.
const SETTINGS: &str = r#"
book = { title = "Starling" }
build = { build-dir = "../book", create-missing = false, use-default-preprocessors = false }
output.html = { smart-punctuation = false, playground = { runnable = false } }
"#;

fn main() -> ExitCode {
    let built = match &Vec::from_iter(std::env::args().skip(1))[..] {
        [] => build(None),
        [url] if url.contains("://") => build(Some(url.trim_end_matches('/'))),
        _ => Err(USAGE.into()),
    };
    if let Err(error) = built {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    println!("open target/book/index.html");
    ExitCode::SUCCESS
}

fn build(url: Option<&str>) -> Result<()> {
    std::env::set_current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))?;
    let folder = Path::new("target/book-source");
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    let anchors = copy_pages(&folder.join("src"), url)?;
    fs::write(folder.join("book.toml"), SETTINGS)?;
    let done = Command::new(mdbook()?).arg("build").arg(folder).output()?;
    let said = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() || said.contains("WARN") {
        return Err(said.into());
    }
    for (page, anchor) in anchors {
        let html = read(Path::new("target/book").join(&page).with_extension("html"))?;
        if !html.contains(&format!(" id=\"{anchor}\"")) {
            return Err(format!("the book has no heading {page}#{anchor}").into());
        }
    }
    Ok(())
}

/// Copies the pages and their pictures. Returns the pages and anchors to which they link.
fn copy_pages(to: &Path, url: Option<&str>) -> Result<Vec<(String, String)>> {
    let place = |name: &str| {
        let path = to.join(name);
        fs::create_dir_all(path.parent().unwrap_or(to)).map(|()| path)
    };
    let (mut pages, mut anchors) = (Vec::new(), Vec::new());
    let contents = relink(&read(CONTENTS)?, |link| {
        pages.push(resolve(CONTENTS, link));
        Ok(resolve(CONTENTS, link))
    })?;
    fs::write(place("SUMMARY.md")?, contents)?;
    for page in &pages {
        let top = "../".repeat(page.matches('/').count());
        let text = relink(&read(page)?, |link| {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() { page.clone() } else { resolve(page, file) };
            if pages.contains(&file) {
                anchors.extend((!anchor.is_empty()).then(|| (file, anchor.to_owned())));
            } else if file == CONTENTS {
                return Ok(format!("{top}toc.html"));
            } else if file.ends_with(".md") {
                return Err(format!("{page} links to {file}, which {CONTENTS} lacks").into());
            } else if file.ends_with(".png") || file.ends_with(".svg") {
                fs::copy(&file, place(&file)?).map_err(|error| format!("{file}: {error}"))?;
            } else {
                return Ok(format!("{}/{file}", url.unwrap_or(&format!("{top}../.."))));
            }
            Ok(link.to_owned())
        })?;
        fs::write(place(page)?, text)?;
    }
    Ok(anchors)
}

fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    Ok(fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?)
}

/// Replaces the target of each relative link outside of fenced code.
fn relink(text: &str, mut change: impl FnMut(&str) -> Result<String>) -> Result<String> {
    let mut parts = Vec::from_iter(text.split("```").map(str::to_owned));
    for prose in parts.iter_mut().step_by(2) {
        let mut pieces = Vec::from_iter(prose.split("](").map(str::to_owned));
        for piece in pieces.iter_mut().skip(1) {
            if let Some((link, rest)) = piece.split_once(')')
                && !link.contains("://")
            {
                *piece = format!("{}){rest}", change(link)?);
            }
        }
        *prose = pieces.join("](");
    }
    Ok(parts.join("```"))
}

/// The path from the top of the repository to which a `link` on `page` leads.
fn resolve(page: &str, link: &str) -> String {
    let mut names = Vec::new();
    for name in page.split('/').chain([".."]).chain(link.split('/')) {
        match name {
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    names.join("/")
}

/// The program `mdbook`. Without one on `PATH`, this installs it below `target`.
fn mdbook() -> Result<PathBuf> {
    if Command::new("mdbook").arg("--version").output().is_ok() {
        return Ok("mdbook".into());
    }
    let own = PathBuf::from("target/tools/bin/mdbook");
    if !own.exists() && !Command::new(env!("CARGO")).args(INSTALL.split(' ')).status()?.success() {
        return Err("cannot install mdBook".into());
    }
    Ok(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relative_links_in_prose_change() {
        let text = "[a](../src/a.rs), [b](https://b/c)\n```\nx[0](y)\n```\n![d](d.png)";
        let changed = relink(text, |link| Ok(resolve("sim/docs/guide.md", link))).unwrap();
        assert_eq!(changed, text.replace("../", "sim/").replace("d.png", "sim/docs/d.png"));
    }
}
