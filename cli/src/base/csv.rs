//! Writes tables as CSV that a spreadsheet opens without running anything.

use csv::WriterBuilder;

use super::exit::CliError;
use super::output::CommandOutput;

/// The characters with which a spreadsheet starts a formula.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

/// Prints rows of equal length. Their cells must have no control characters and no negative numbers.
pub(crate) fn print(out: &mut CommandOutput, rows: impl IntoIterator<Item = Vec<String>>) -> Result<(), CliError> {
    out.raw(encode(rows))
}

fn encode(rows: impl IntoIterator<Item = Vec<String>>) -> Vec<u8> {
    let mut writer = WriterBuilder::new().from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|cell| as_text(cell))).expect("the rows have equal lengths");
    }
    writer.into_inner().expect("writing to memory does not fail")
}

/// Puts an apostrophe before each formula. In many locales, a spreadsheet also starts a new cell after a semicolon.
fn as_text(cell: &str) -> String {
    let disarm = |part: &str| match part.trim_start_matches([' ', '"']).starts_with(FORMULA_STARTS) {
        true => format!("'{part}"),
        false => part.to_owned(),
    };
    cell.split_inclusive(';').map(disarm).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_becomes_a_formula() {
        for (cell, expected) in [
            ("a-b=c", "a-b=c"),
            ("=1+1", "'=1+1"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("-2", "'-2"),
            ("/a;+cmd;b", "/a;'+cmd;b"),
            ("/a,=\"b\"", "\"/a,=\"\"b\"\"\""),
        ] {
            assert_eq!(encode([vec![cell.to_owned(), "7".to_owned()]]), format!("{expected},7\n").as_bytes());
        }
    }
}
