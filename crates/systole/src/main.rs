//! The entry point of the executable.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    systole_cli::main()
}
