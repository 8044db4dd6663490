//! What hands has found amiss, joined with the troubles of heart's status.
//! Not here: finding it (hands).

use super::Trouble;
use crate::exit;
use crate::protocol::{Finding, Found};
use systole_core::Status;

/// Everything amiss in a picture of heart and in one of hands, worst first. All code that shows or tells a status
/// begins here.
pub fn troubles(status: &Status, age_ms: u64, found: &Found) -> Vec<Trouble> {
    let mut all = super::troubles(status, age_ms);
    all.extend(found.findings.iter().map(|Finding { text, group, remark, .. }| Trouble {
        code: if *remark { 0 } else { exit::DEGRADED },
        text: if group.is_some() { super::with_names(text, status) } else { text.clone() },
    }));
    all.sort_by_key(|trouble| std::cmp::Reverse(trouble.code));
    all
}
