//! The `wallaby` command with the built-in model families.

use mimalloc::MiMalloc;
use std::process::ExitCode;
use wallaby::Registry;

/// Training allocates memory for every operation; see `docs/design/training.md`.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    wallaby::cli::main(Registry::built_in())
}
