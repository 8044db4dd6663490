//! `systole decode`: prints captured frames as JSON lines, each marked as accepted or rejected.

use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use systole_wire::{
    DecodeError, FRAME_MAX, FieldValue, Frame, KeyRing, TextStream, decode_datagram, decode_net,
    sealed,
};

/// The exit status if every frame was accepted.
pub const ALL_ACCEPTED: u8 = 0;
/// The exit status if at least one frame was rejected.
pub const SOME_REJECTED: u8 = 1;
/// The exit status if a file could not be read, or the output could not be written.
pub const UNREADABLE: u8 = 2;

/// The size limit of a capture, so that a wrong file name cannot exhaust memory.
const FILE_MAX: u64 = 256 << 20;

/// Options of `systole decode`.
#[derive(Debug, Args)]
pub struct DecodeArgs {
    /// The authkeys file to verify frames with; without it, only crc frames can be verified
    #[arg(long, value_name = "FILE")]
    pub authkeys: Option<PathBuf>,
    /// The format of the input
    #[arg(long, value_enum, default_value = "auto")]
    pub form: FormChoice,
    /// Capture files, each with one datagram or with the byte stream of a serial link
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// `--form`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FormChoice {
    /// One frame per file, as in a UDP datagram
    Net,
    /// A stream of text frames, as on a serial link
    Text,
    /// Detect the format from the first bytes
    Auto,
}

/// One line of output.
#[derive(Serialize)]
struct DecodedFrame<'a> {
    file: &'a str,
    verdict: &'static str,
    /// The value of [`DecodeError::reason`], or empty for an accepted frame.
    reason: &'static str,
    fields: Vec<(&'a str, serde_json::Value)>,
}

/// Runs `systole decode`.
pub fn main(arguments: &DecodeArgs) -> ExitCode {
    let keys = match arguments
        .authkeys
        .as_deref()
        .map(systole_host::config_files::keys::of_file)
        .transpose()
    {
        Ok(keys) => keys,
        Err(why) => {
            eprintln!("systole decode: {why:#}");
            return ExitCode::from(UNREADABLE);
        }
    };
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    ExitCode::from(run(
        &arguments.files,
        arguments.form,
        keys.as_ref(),
        &mut out,
    ))
}

/// Decodes the files in order and writes one line per frame. Without keys only crc digests can be
/// checked; a frame with another digest is rejected with the reason `no-key`. Returns the exit
/// status.
pub fn run(files: &[PathBuf], form: FormChoice, keys: Option<&KeyRing>, out: &mut dyn Write) -> u8 {
    let crc_only = KeyRing::crc_only();
    let keys = keys.unwrap_or(&crc_only);
    let mut status = ALL_ACCEPTED;
    for file in files {
        let bytes = match read(file) {
            Ok(bytes) => bytes,
            Err(error) => {
                eprintln!("systole decode: cannot read {}: {error}", file.display());
                status = UNREADABLE;
                continue;
            }
        };
        match decode_file(&file.to_string_lossy(), &bytes, form, keys, out) {
            Ok(true) => {}
            Ok(false) => status = status.max(SOME_REJECTED),
            Err(error) => return unwritable(&error),
        }
    }
    // Flushing can also fail on a full disk.
    out.flush()
        .map_or_else(|error| unwritable(&error), |()| status)
}

fn unwritable(error: &std::io::Error) -> u8 {
    // A closed pipe (`| head`) needs no message.
    if error.kind() != std::io::ErrorKind::BrokenPipe {
        eprintln!("systole decode: cannot write the result: {error}");
    }
    UNREADABLE
}

fn read(file: &Path) -> std::io::Result<Vec<u8>> {
    use std::io::Read;
    let mut bytes = Vec::new();
    std::fs::File::open(file)?
        .take(FILE_MAX.saturating_add(1))
        .read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).is_ok_and(|len| len > FILE_MAX) {
        return Err(std::io::Error::other(
            "the file is larger than 256 MiB; split it",
        ));
    }
    Ok(bytes)
}

/// Writes one JSON line for each frame in a capture file. Returns false if any frame was rejected.
fn decode_file(
    file: &str,
    bytes: &[u8],
    form: FormChoice,
    keys: &KeyRing,
    out: &mut dyn Write,
) -> std::io::Result<bool> {
    let net = match form {
        FormChoice::Net => true,
        FormChoice::Text => false,
        FormChoice::Auto => {
            bytes.starts_with(b"###")
                || sealed::is_sealed(bytes) && !bytes.windows(4).any(|four| four == b">>>\n")
        }
    };
    let mut accepted = true;
    let mut put = |result: Result<&Frame, DecodeError>| {
        accepted &= result.is_ok();
        write_line(file, result, out)
    };
    if bytes.is_empty() {
        put(Err(DecodeError::Empty))?;
    } else if net {
        let frame = if sealed::is_sealed(bytes) {
            decode_datagram(bytes, keys)
        } else {
            decode_net(bytes, keys)
        };
        put(frame.as_ref().map(|f| f.get()).map_err(|reject| *reject))?;
    } else if !holds_start(bytes) {
        put(Err(DecodeError::NoStart))?;
    } else {
        decode_stream(bytes, keys, &mut put)?;
    }
    Ok(accepted)
}

/// Returns true if the bytes contain the start marker of a text frame.
fn holds_start(bytes: &[u8]) -> bool {
    bytes.windows(3).any(|three| three == b">>>")
}

fn decode_stream(
    bytes: &[u8],
    keys: &KeyRing,
    put: &mut dyn FnMut(Result<&Frame, DecodeError>) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let mut stream = TextStream::new();
    // Feed the data in chunks, because the stream buffers at most two frames.
    for piece in bytes.chunks(FRAME_MAX / 2) {
        stream.push(piece);
        while let Some(result) = stream.next(keys) {
            put(result.as_ref().map(|f| f.get()).map_err(|reject| *reject))?;
        }
    }
    stream.finish().map_or(Ok(()), |reject| put(Err(reject)))
}

fn write_line(
    file: &str,
    result: Result<&Frame, DecodeError>,
    out: &mut dyn Write,
) -> std::io::Result<()> {
    let line = match result {
        Ok(frame) => DecodedFrame {
            file,
            verdict: "accept",
            reason: "",
            fields: fields(frame),
        },
        Err(reject) => DecodedFrame {
            file,
            verdict: "reject",
            reason: reject.reason(),
            fields: Vec::new(),
        },
    };
    serde_json::to_writer(&mut *out, &line)?;
    out.write_all(b"\n")
}

/// Returns a frame's fields in their original order: text as a string, binary as `{"b64": ...}`,
/// and invalid UTF-8 as `{"text_b64": ...}`.
fn fields(frame: &Frame) -> Vec<(&str, serde_json::Value)> {
    let value = |value: FieldValue<'_>| match value {
        FieldValue::Binary(bytes) => serde_json::json!({ "b64": STANDARD.encode(bytes) }),
        FieldValue::Text(text) => match std::str::from_utf8(text) {
            Ok(text) => serde_json::Value::from(text),
            Err(_) => serde_json::json!({ "text_b64": STANDARD.encode(text) }),
        },
    };
    frame
        .fields()
        .map(|field| (field.name, value(field.value)))
        .collect()
}

#[cfg(test)]
mod tests {
    //! Runs `systole decode` on the captured frames of systole-wire.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use serde_json::Value as Json;
    use systole_wire::DigestMethod;

    fn vectors() -> PathBuf {
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../wire/tests/vectors")
    }

    fn decode(files: &[PathBuf], form: FormChoice, keys: Option<&KeyRing>) -> (u8, Vec<Json>) {
        let mut out = Vec::new();
        let status = run(files, form, keys, &mut out);
        let lines = std::str::from_utf8(&out)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        (status, lines)
    }

    fn sha1() -> KeyRing {
        KeyRing::new(1, [(1, DigestMethod::Sha1, b"TheSha1Secret".to_vec())]).unwrap()
    }

    #[test]
    fn every_capture_gets_the_verdict_and_the_fields_of_the_index() {
        let index: Json =
            serde_json::from_slice(&std::fs::read(vectors().join("index.json")).unwrap()).unwrap();
        for entry in index["frames"].as_array().unwrap() {
            let method = match entry["auth_method"].as_str().unwrap() {
                "crc" => DigestMethod::Crc,
                "md5" => DigestMethod::Md5,
                _ => DigestMethod::Sha1,
            };
            let keys = KeyRing::new(
                1,
                [(
                    1,
                    method,
                    entry["key"].as_str().unwrap().as_bytes().to_vec(),
                )],
            )
            .unwrap();
            let file = vectors().join(entry["file"].as_str().unwrap());
            let (status, lines) =
                decode(std::slice::from_ref(&file), FormChoice::Auto, Some(&keys));
            assert_eq!(lines.len(), 1, "{entry}");
            assert_eq!(lines[0]["file"], file.to_str().unwrap());
            assert_eq!(lines[0]["verdict"], entry["expect"], "{entry}");
            if entry["expect"] == "accept" {
                assert_eq!(
                    (status, &lines[0]["fields"]),
                    (ALL_ACCEPTED, &entry["fields"])
                );
                assert_eq!(lines[0]["reason"], "");
            } else {
                assert_eq!(status, SOME_REJECTED);
                assert_ne!(lines[0]["reason"], "");
            }
        }
    }

    #[test]
    fn a_stream_is_many_frames_and_its_cut_end_is_rejected() {
        let (status, lines) = decode(
            &[vectors().join("stream-serial-alpha-to-beta.bin")],
            FormChoice::Auto,
            Some(&sha1()),
        );
        assert_eq!(status, SOME_REJECTED);
        assert!(lines.len() > 50);
        let (last, whole) = lines.split_last().unwrap();
        assert!(whole.iter().all(|line| line["verdict"] == "accept"));
        assert_eq!(
            (&last["verdict"], &last["reason"]),
            (&"reject".into(), &"cut".into())
        );
    }

    #[test]
    fn without_keys_crc_is_checked_and_the_rest_says_no_key() {
        let crc = vectors().join("frames/001-bcast-crc-status.init.bin");
        let sha1 = vectors().join("frames/144-serial-sha1-status.init.bin");
        let (status, lines) = decode(&[crc, sha1], FormChoice::Auto, None);
        assert_eq!(status, SOME_REJECTED);
        assert_eq!(lines[0]["verdict"], "accept");
        assert_eq!(
            (&lines[1]["verdict"], &lines[1]["reason"]),
            (&"reject".into(), &"no-key".into())
        );
    }

    #[test]
    fn the_wrong_form_and_the_wrong_file_are_told_apart() {
        let net = vectors().join("frames/001-bcast-crc-status.init.bin");
        let text = vectors().join("frames/144-serial-sha1-status.init.bin");
        let reason = |file: &PathBuf, form| {
            decode(std::slice::from_ref(file), form, Some(&sha1())).1[0]["reason"].clone()
        };
        assert_eq!(reason(&text, FormChoice::Net), "no-start");
        assert_eq!(reason(&net, FormChoice::Text), "no-start");
        assert_eq!(
            reason(&vectors().join("index.json"), FormChoice::Auto),
            "no-start"
        );
        let (status, lines) = decode(
            &[vectors().join("missing.bin"), text],
            FormChoice::Auto,
            Some(&sha1()),
        );
        assert_eq!(
            (status, lines.len()),
            (UNREADABLE, 1),
            "the other files are still decoded"
        );
    }

    #[test]
    fn a_full_pipe_or_disk_is_an_error() {
        struct Full;
        impl Write for Full {
            fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
                Err(std::io::Error::other("full"))
            }
            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let file = vectors().join("frames/001-bcast-crc-status.init.bin");
        assert_eq!(run(&[file], FormChoice::Auto, None, &mut Full), UNREADABLE);
    }
}
