//! Lists of names in messages.

/// Joins the first few names for a message. Returns `None` if there are none.
pub fn some_names(names: &[String]) -> Option<String> {
    const SHOWN: usize = 8;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest @ [_, ..])) => {
            Some(format!("{} and {} more", shown.join(", "), rest.len()))
        }
        _ => (!names.is_empty()).then(|| names.join(", ")),
    }
}
