//! The netstring format, which Heartbeat uses for datagrams. Its inner signature covers the text rendering (text/mod.rs).

use crate::frame::{FRAME_MAX, Frame};
use crate::keys::{KeyRing, Signature};
use crate::reject::DecodeError;
use crate::text;
use crate::verified::{FrameFormat, Verified};

pub(crate) const START: &[u8] = b"###\n";
const END: &[u8] = b"%%%\n";
/// The maximum length of the signature netstring that ends a frame: `43:15 `, 40 hex digits and a comma.
const TAIL_MAX: usize = 47;
/// The space reserved for the markers and both signatures.
const AROUND: usize = 120;

/// Decodes one datagram in netstring form.
///
/// # Errors
/// Returns a [`DecodeError`]. No field is parsed and nothing is allocated until the digest matches.
pub fn decode_net(bytes: &[u8], keys: &KeyRing) -> Result<Verified<Frame>, DecodeError> {
    if bytes.is_empty() {
        return Err(DecodeError::Empty);
    }
    if bytes.len() > FRAME_MAX {
        return Err(DecodeError::TooLong);
    }
    if !bytes.starts_with(START) {
        return Err(DecodeError::NoStart);
    }
    let (signed, tail) = split_tail(bytes).ok_or(DecodeError::Cut)?;
    if tail.is_empty() {
        return Err(DecodeError::NoSignature);
    }
    let Some((signature, [])) = take_netstring(tail) else { return Err(DecodeError::BadSignature) };
    let proof = keys.check(FrameFormat::Net, signature, signed)?;
    let body = signed.strip_prefix(START).and_then(|rest| rest.strip_suffix(END)).ok_or(DecodeError::Malformed)?;
    Ok(Verified::new(parse_fields(body)?, proof))
}

/// Splits after the end marker, into the signed bytes and the signature. A signature cannot contain the marker, so the
/// last occurrence is the right one.
fn split_tail(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let window = TAIL_MAX.saturating_add(END.len());
    let from = bytes.len().saturating_sub(window);
    let place = bytes.get(from..)?.windows(END.len()).rposition(|four| four == END)?;
    bytes.split_at_checked(from.saturating_add(place).saturating_add(END.len()))
}

/// Parses `LEN ":" content ","`, with LEN in unpadded decimal. Returns the content and the remaining bytes.
fn take_netstring(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = bytes.iter().take(6).position(|b| *b == b':')?;
    let (digits, rest) = bytes.split_at_checked(colon)?;
    if digits.is_empty() || (digits.len() > 1 && digits.starts_with(b"0")) {
        return None;
    }
    // The length has at most five digits, so it cannot overflow.
    let len = digits.iter().try_fold(0usize, |len, digit| {
        let digit = digit.is_ascii_digit().then(|| digit.wrapping_sub(b'0'))?;
        Some(len.saturating_mul(10).saturating_add(usize::from(digit)))
    })?;
    let (content, rest) = rest.get(1..)?.split_at_checked(len)?;
    Some((content, rest.strip_prefix(b",")?))
}

/// Parses a sequence of `LEN ":" "(" T ")" NAME "=" VALUE ","`.
pub(crate) fn parse_fields(mut body: &[u8]) -> Result<Frame, DecodeError> {
    let mut frame = Frame::new();
    while !body.is_empty() {
        let (field, rest) = take_netstring(body).ok_or(DecodeError::Malformed)?;
        let [b'(', kind, b')', field @ ..] = field else { return Err(DecodeError::Malformed) };
        let equals = field.iter().position(|b| *b == b'=').ok_or(DecodeError::Malformed)?;
        let binary = match kind {
            b'0' => false,
            b'1' => true,
            _ => return Err(DecodeError::BadType),
        };
        frame.add_line(field, equals, binary)?;
        body = rest;
    }
    Ok(frame)
}

/// Encodes with both signatures, like Heartbeat's default `msgfmt classic`: an `auth` field over the text rendering,
/// and a trailing signature over all preceding bytes.
pub fn encode_net(frame: &Frame, keys: &KeyRing) -> Vec<u8> {
    encode(frame, keys, Some(&keys.sign(&text::render(frame))))
}

/// Encodes as both [`encode_net`] and [`crate::encode_text`] do. This is cheaper than calling both, because they share
/// one signature.
pub fn encode_both(frame: &Frame, keys: &KeyRing) -> (Vec<u8>, Vec<u8>) {
    let lines = text::render(frame);
    let signature = keys.sign(&lines);
    (encode(frame, keys, Some(&signature)), text::close(&lines, &signature))
}

/// Encodes without the inner signature, as Heartbeat does with `msgfmt netstring`.
pub fn encode_net_bare(frame: &Frame, keys: &KeyRing) -> Vec<u8> {
    encode(frame, keys, None)
}

fn encode(frame: &Frame, keys: &KeyRing, inner: Option<&Signature>) -> Vec<u8> {
    let mut out = Vec::with_capacity(frame.weight().saturating_add(AROUND));
    out.extend_from_slice(START);
    put_fields(&mut out, frame);
    if let Some(signature) = inner {
        put_netstring(&mut out, b"(0)auth=", signature.as_bytes());
    }
    out.extend_from_slice(END);
    let signature = keys.sign(&out);
    put_netstring(&mut out, b"", signature.as_bytes());
    out
}

pub(crate) fn put_fields(out: &mut Vec<u8>, frame: &Frame) {
    for (line, binary) in frame.lines() {
        let kind = if binary.is_some() { b"(1)" } else { b"(0)" };
        put_netstring(out, kind, line);
    }
}

fn put_netstring(out: &mut Vec<u8>, before: &[u8], content: &[u8]) {
    put_decimal(out, before.len().saturating_add(content.len()));
    out.push(b':');
    out.extend_from_slice(before);
    out.extend_from_slice(content);
    out.push(b',');
}

/// Appends a decimal length. Six digits are enough for any frame.
fn put_decimal(out: &mut Vec<u8>, number: usize) {
    let mut digits = [b'0'; 6];
    let mut rest = number;
    let mut used = 0usize;
    for digit in digits.iter_mut().rev() {
        *digit = b'0'.wrapping_add((rest % 10) as u8);
        used = used.saturating_add(1);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out.extend_from_slice(digits.get(digits.len().saturating_sub(used)..).unwrap_or_default());
}

#[cfg(test)]
mod tests;
