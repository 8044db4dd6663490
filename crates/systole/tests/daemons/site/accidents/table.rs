//! The cases: a merge runs at least one for each accident, and `make test-accidents` all.

use super::Accident::{BothRestored, DataRestored, Reinstalled, StateLost, StateRestored};
use super::Peer::{CutOff, Off, OffAtOnce, OffUntilReboot, Up};
use super::Role::{Primary, Standby};
use super::Store::{MariaDb, Mirror, PostgreSql};
use super::play;

#[test]
fn restored_files_of_a_mirror_replace_nothing_unsaved() {
    play(Mirror, DataRestored, Primary, Off);
}

#[test]
fn restored_state_does_not_promote_a_stale_standby() {
    play(MariaDb, StateRestored, Primary, CutOff);
}

#[test]
fn restored_primary_loses_nothing_that_it_confirms_afterwards() {
    play(MariaDb, BothRestored, Primary, OffUntilReboot);
}

#[test]
fn primary_that_has_lost_its_state_serves_its_newer_data() {
    play(PostgreSql, StateLost, Primary, Off);
}

#[test]
fn reinstalled_primary_adopts_its_database() {
    play(MariaDb, Reinstalled, Primary, Off);
}

#[test]
fn promotion_of_a_restored_standby_discards_no_confirmed_commit() {
    play(PostgreSql, BothRestored, Standby, OffAtOnce);
}

macro_rules! case {
    ($name:ident, $($argument:expr),+) => {
        #[test]
        #[ignore = "make test-accidents"]
        fn $name() {
            play($($argument),+);
        }
    };
}

macro_rules! row {
    ($name:ident, $store:expr, $accident:expr) => {
        mod $name {
            use super::*;

            case!(primary_with_peer_up, $store, $accident, Primary, Up);
            case!(primary_with_peer_off, $store, $accident, Primary, Off);
            case!(
                primary_with_peer_cut_off,
                $store,
                $accident,
                Primary,
                CutOff
            );
            case!(standby_with_peer_up, $store, $accident, Standby, Up);
            case!(standby_with_peer_off, $store, $accident, Standby, Off);
            case!(
                standby_with_peer_cut_off,
                $store,
                $accident,
                Standby,
                CutOff
            );
        }
    };
}

macro_rules! table {
    ($name:ident, $store:expr) => {
        mod $name {
            use super::*;

            row!(data_restored, $store, DataRestored);
            row!(state_restored, $store, StateRestored);
            row!(both_restored, $store, BothRestored);
            row!(state_lost, $store, StateLost);
            row!(reinstalled, $store, Reinstalled);
            case!(
                restored_primary_reboots,
                $store,
                BothRestored,
                Primary,
                OffUntilReboot
            );
            case!(
                primary_is_restored_after_a_power_cut_of_both,
                $store,
                BothRestored,
                Primary,
                OffAtOnce
            );
            case!(
                standby_is_restored_after_a_power_cut_of_both,
                $store,
                BothRestored,
                Standby,
                OffAtOnce
            );
        }
    };
}

table!(mariadb, MariaDb);
table!(postgresql, PostgreSql);
table!(mirror, Mirror);
