//! Tests for valid and invalid catalogue entries.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::{Mutant, MutantCheck, read};

const ENTRY: &str = "mutant: early\nbreaks: it is early\nfile: a.rs\nat: if «a >= b» {\nnew: a > b\n";

fn entry() -> Mutant {
    read(ENTRY).unwrap().remove(0)
}

#[test]
fn entry_locates_the_marked_code() {
    let text = "fn f() { if a >= b { g() } }";
    assert_eq!(&text[entry().locate(text).unwrap()], "a >= b");
}

#[test]
fn location_must_match_exactly_once() {
    assert!(entry().locate("if a > b {").unwrap_err().to_string().contains("not found"));
    assert!(entry().locate("if a >= b {} if a >= b {}").unwrap_err().to_string().contains("more than once"));
    let unmarked = Mutant { at: "if a >= b {".into(), ..entry() };
    assert!(unmarked.locate("if a >= b {").unwrap_err().to_string().contains("marks nothing"));
}

#[test]
fn a_judge_is_read_and_may_be_left_out() {
    let judged = format!("# a remark\n{ENTRY}judge: tests old\n\n{}", ENTRY.replace("early", "late"));
    let mutants = read(&judged).unwrap();
    assert_eq!(
        (mutants.len(), &mutants[0].judge, &mutants[1].judge),
        (2, &Some(MutantCheck::Tests("old".into())), &None)
    );
    assert_eq!(MutantCheck::read("seed 7"), Some(MutantCheck::Seeds(7..8)));
    assert_eq!(read(&format!("{ENTRY}judge: nobody\n")).unwrap_err().0, 6);
}

#[test]
fn syntax_errors_have_line_numbers() {
    assert_eq!(read(&ENTRY.replace("new: a > b\n", "")).unwrap_err().0, 1);
    assert_eq!(read(&format!("{ENTRY}new: c\n")).unwrap_err().0, 6);
    assert_eq!(read(&format!("{ENTRY}\n{ENTRY}")).unwrap_err().0, 7);
    assert_eq!(read("mutant early\n").unwrap_err().0, 1);
    assert_eq!(read("colour: red\n").unwrap_err().0, 1);
}
