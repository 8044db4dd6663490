//! The entry point of `systole-rehearse`.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    systole_rehearse::main()
}
