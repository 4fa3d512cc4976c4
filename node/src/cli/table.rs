//! Tables of plain text.

use comfy_table::{Table, presets};

/// Formats rows as columns with two spaces between them, and none at the ends of lines. A wide
/// character takes two places.
pub(super) fn aligned(rows: &[Vec<String>]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).add_rows(rows);
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 2));
    });
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_under_wide_characters() {
        let rows = [["東京", "up"], ["n2", "down"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(aligned(&rows), "東京  up\nn2    down\n");
    }
}
