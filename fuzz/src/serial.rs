//! Fuzzes the serial stream decoder. Chunking must not affect the result, a valid frame must be found after any noise,
//! and the buffer must stay bounded. The first byte seeds the chunking.

use crate::frames::keys;
use crate::{pieces, written_len};
use std::sync::LazyLock;
use systole_wire::{FRAME_MAX, Frame, Keys, Method, Reject, TextStream, Value, Verified, encode_text};

/// The captured streams use crc or unknown keys. With the key `OURS`, both are just noise.
static ANYBODY: LazyLock<Keys> = LazyLock::new(|| keys(Method::Crc, b""));
static OURS: LazyLock<Keys> = LazyLock::new(|| keys(Method::Sha1, b"nobody knows this one"));
static GOOD: LazyLock<(Frame, Vec<u8>)> = LazyLock::new(|| {
    let mut frame = Frame::new();
    frame.push("t", Value::Text(b"status")).expect("a good field");
    let bytes = encode_text(&frame, &OURS);
    (frame, bytes)
});
/// An undrained stream buffers two maximum-size frames, and each byte takes at most five characters in `Debug` output.
const WRITTEN_MAX: usize = 5 * 2 * FRAME_MAX + 1000;

type Found = Result<Verified<Frame>, Reject>;

/// Fuzzes one byte stream.
pub fn serial(data: &[u8]) {
    let Some((seed, bytes)) = data.split_first() else { return };
    if bytes.len() < FRAME_MAX {
        same_in_pieces(bytes, *seed);
    }
    let mut stream = TextStream::new();
    for piece in pieces(bytes, *seed) {
        stream.push(piece);
        found(&mut stream, &OURS);
    }
    finds_the_next_frame(stream);
    // Test sustained noise only occasionally, because it is slow.
    if *seed == 0xff && !bytes.is_empty() {
        noise(bytes, bytes.len() % 2 == 0);
    }
}

fn same_in_pieces(bytes: &[u8], seed: u8) {
    let mut whole = TextStream::new();
    let mut cut = TextStream::new();
    whole.push(bytes);
    let at_once = found(&mut whole, &ANYBODY);
    let mut one_by_one = Vec::new();
    for piece in pieces(bytes, seed) {
        cut.push(piece);
        one_by_one.extend(found(&mut cut, &ANYBODY));
    }
    assert_eq!(at_once, one_by_one);
    assert_eq!(whole.finish(), cut.finish());
}

fn noise(bytes: &[u8], read: bool) {
    // Exceed the maximum frame size, or the buffer size if the stream is not drained.
    let most = if read { FRAME_MAX } else { 2 * FRAME_MAX };
    let noise = bytes.repeat(most * 9 / 8 / bytes.len() + 1);
    let mut stream = TextStream::new();
    for piece in noise.chunks(4096) {
        stream.push(piece);
        if read {
            found(&mut stream, &OURS);
        }
    }
    assert!(written_len(&stream) <= WRITTEN_MAX, "the buffer exceeds its size limit");
    finds_the_next_frame(stream);
}

fn finds_the_next_frame(mut stream: TextStream) {
    let (frame, bytes) = &*GOOD;
    stream.push(bytes);
    let last = found(&mut stream, &OURS).pop();
    let good = last.and_then(Result::ok).is_some_and(|found| found.get().payload().eq(frame.payload()));
    assert!(good, "a valid frame after noise was lost");
}

fn found(stream: &mut TextStream, keys: &Keys) -> Vec<Found> {
    let found: Vec<Found> = std::iter::from_fn(|| stream.next(keys)).take(10 * FRAME_MAX).collect();
    assert!(found.len() < 10 * FRAME_MAX, "the stream never ends");
    found
}
