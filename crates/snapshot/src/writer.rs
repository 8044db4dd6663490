//! Writes a snapshot: values in the order of their fields, without names.

use crate::values::{CoreSnapshot, Exception, Number, UnsupportedState};
use serde::ser::{self, Impossible, Serialize};
use systole_types::{Moment, Sequence};

type WriteResult = Result<(), UnsupportedState>;

pub(super) struct SnapshotWriter {
    pub(super) snapshot: CoreSnapshot,
    /// The number of fields written so far.
    pub(super) fields: usize,
}

/// The lists of the core that grow with every heartbeat.
#[derive(Clone, Copy)]
pub(super) enum GrowingList {
    /// The list is written as empty. It is needed only to retransmit to a Linux-HA Heartbeat peer,
    /// which rehearsals never have.
    Dropped,
    /// The list is kept in the snapshot, because leases are timed from its entries.
    Kept,
}

/// Each growing list, by the serialised names of its struct and its field. A test checks that the
/// core has them all.
pub(super) const GROWING_LISTS: [(&str, &str, GrowingList); 3] = [
    ("RetransmitBuffer", "messages", GrowingList::Dropped),
    ("SentDigests", "kept", GrowingList::Dropped),
    ("QuorumState", "sent", GrowingList::Kept),
];

pub(super) struct FieldWriter<'a> {
    writer: &'a mut SnapshotWriter,
    /// The name and kind of the struct's field that grows with every heartbeat, if it has one.
    log: Option<(&'static str, GrowingList)>,
}

impl SnapshotWriter {
    fn byte(&mut self, byte: u8) {
        self.snapshot.state.shape.push(byte);
    }

    /// Writes a length or a variant index. Nearly all are small, and take one byte.
    fn count(&mut self, count: usize) {
        match u8::try_from(count) {
            Ok(small) if small < u8::MAX => self.byte(small),
            _ => {
                self.byte(u8::MAX);
                self.snapshot
                    .state
                    .shape
                    .extend_from_slice(&count.to_le_bytes());
            }
        }
    }

    /// Sends the current field to the log stream.
    #[cold]
    fn begin_log(&mut self) {
        let exception = (self.fields, Exception::InLog);
        self.snapshot.exceptions.push(exception);
        self.swap_streams();
    }

    fn swap_streams(&mut self) {
        std::mem::swap(&mut self.snapshot.state, &mut self.snapshot.log);
    }
}

macro_rules! unsupported {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, _: $type) -> WriteResult {
            Err(UnsupportedState)
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut SnapshotWriter {
    type Ok = ();
    type Error = UnsupportedState;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Impossible<(), UnsupportedState>;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = FieldWriter<'a>;
    type SerializeStructVariant = FieldWriter<'a>;

    unsupported!(
        serialize_i8(i8),
        serialize_i16(i16),
        serialize_i32(i32),
        serialize_i64(i64)
    );
    unsupported!(
        serialize_f32(f32),
        serialize_f64(f64),
        serialize_char(char),
        serialize_bytes(&[u8])
    );
    unsupported!(serialize_unit_struct(&'static str));

    fn serialize_bool(self, value: bool) -> WriteResult {
        self.byte(value.into());
        Ok(())
    }

    fn serialize_u8(self, value: u8) -> WriteResult {
        self.serialize_u64(value.into())
    }

    fn serialize_u16(self, value: u16) -> WriteResult {
        self.serialize_u64(value.into())
    }

    fn serialize_u32(self, value: u32) -> WriteResult {
        self.serialize_u64(value.into())
    }

    fn serialize_u64(self, value: u64) -> WriteResult {
        self.snapshot.state.numbers.push(Number::Other(value));
        Ok(())
    }

    /// Writes a `u128` as plain bytes. The core's only one is a bitmap of recent heartbeats, which
    /// changes while nothing happens, and so belongs to the log.
    fn serialize_u128(self, value: u128) -> WriteResult {
        self.snapshot
            .log
            .shape
            .extend_from_slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_str(self, value: &str) -> WriteResult {
        self.count(value.len());
        self.snapshot
            .state
            .shape
            .extend_from_slice(value.as_bytes());
        Ok(())
    }

    fn serialize_none(self) -> WriteResult {
        self.serialize_bool(false)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> WriteResult {
        self.byte(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> WriteResult {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &str, index: u32, _: &str) -> WriteResult {
        self.count(index as usize);
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> WriteResult {
        value.serialize(&mut *self)?;

        match (name, self.snapshot.state.numbers.last_mut()) {
            ("Moment", Some(number)) => *number = Number::Moment(Moment(number.value())),
            ("Sequence", Some(number)) => *number = Number::Sequence(Sequence(number.value())),
            _ => {}
        }
        Ok(())
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        _: &str,
        value: &T,
    ) -> WriteResult {
        self.count(index as usize);
        value.serialize(self)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self, UnsupportedState> {
        self.count(len.ok_or(UnsupportedState)?);
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, UnsupportedState> {
        Ok(self)
    }

    fn serialize_tuple_struct(
        self,
        _: &str,
        _: usize,
    ) -> Result<Self::SerializeTupleStruct, UnsupportedState> {
        Err(UnsupportedState)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<Self, UnsupportedState> {
        self.count(index as usize);
        Ok(self)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self, UnsupportedState> {
        self.serialize_seq(len)
    }

    // Inlined, the search is for a constant name, and is done at compile time.
    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        _: usize,
    ) -> Result<FieldWriter<'a>, UnsupportedState> {
        let log = GROWING_LISTS
            .iter()
            .find(|(owner, ..)| *owner == name)
            .map(|&(_, field, list)| (field, list));
        Ok(FieldWriter { writer: self, log })
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<FieldWriter<'a>, UnsupportedState> {
        self.count(index as usize);
        Ok(FieldWriter {
            writer: self,
            log: None,
        })
    }
}

macro_rules! elements {
    ($trait:ident: $($method:ident),*) => {
        impl ser::$trait for &mut SnapshotWriter {
            type Ok = ();
            type Error = UnsupportedState;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> WriteResult {
                value.serialize(&mut **self)
            })*

            fn end(self) -> WriteResult {
                Ok(())
            }
        }
    };
}

elements!(SerializeSeq: serialize_element);
elements!(SerializeTuple: serialize_element);
elements!(SerializeTupleVariant: serialize_field);
elements!(SerializeMap: serialize_key, serialize_value);

impl FieldWriter<'_> {
    /// Starts a struct field, and returns its kind if it is a list that grows with every heartbeat.
    /// The caller must call `swap_streams` after writing such a list.
    #[inline]
    fn begin(&mut self, name: &str) -> Option<GrowingList> {
        self.writer.fields += 1;
        match self.log {
            Some((field, log)) if field == name => {
                self.writer.begin_log();
                Some(log)
            }
            _ => None,
        }
    }
}

macro_rules! fields {
    ($trait:ident) => {
        impl ser::$trait for FieldWriter<'_> {
            type Ok = ();
            type Error = UnsupportedState;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> WriteResult {
                let log = self.begin(name);
                match log {
                    Some(GrowingList::Dropped) => self.writer.count(0),
                    Some(GrowingList::Kept) | None => value.serialize(&mut *self.writer)?,
                }
                if log.is_some() {
                    self.writer.swap_streams();
                }
                Ok(())
            }

            fn skip_field(&mut self, _: &'static str) -> WriteResult {
                self.writer.fields += 1;
                self.writer
                    .snapshot
                    .exceptions
                    .push((self.writer.fields, Exception::Skipped));
                Ok(())
            }

            fn end(self) -> WriteResult {
                Ok(())
            }
        }
    };
}

fields!(SerializeStruct);
fields!(SerializeStructVariant);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn numbers_are_classified_by_type_whatever_their_size() {
        let large = 1_u64 << 40;
        let mut writer = SnapshotWriter {
            snapshot: CoreSnapshot::default(),
            fields: 0,
        };

        (Moment(7), Sequence(large), large)
            .serialize(&mut writer)
            .unwrap();

        assert_eq!(
            writer.snapshot.state.numbers,
            [
                Number::Moment(Moment(7)),
                Number::Sequence(Sequence(large)),
                Number::Other(large)
            ]
        );
    }
}
