//! The `systoled` executable.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    systoled::main()
}
