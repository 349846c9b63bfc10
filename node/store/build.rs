//! Gives SQLite its performance flags in builds that ignore `.cargo/config.toml`, such as
//! `cargo install --git`.
//!
//! `libsqlite3-sys` reads flags only from the environment. When they are missing, this script compiles that
//! crate's source again and links the result first, so the linker never uses the slower copy.

use std::env;

/// The flags of `.cargo/config.toml`.
const TUNING: &str = "HAVE_FDATASYNC=1 SQLITE_DEFAULT_MEMSTATUS=0";
/// The flags of `libsqlite3-sys` with the features that sqlx enables. Compare them when upgrading either.
const BUNDLED: &str = "SQLITE_CORE SQLITE_DEFAULT_FOREIGN_KEYS=1 SQLITE_ENABLE_API_ARMOR SQLITE_ENABLE_COLUMN_METADATA \
    SQLITE_ENABLE_DBSTAT_VTAB SQLITE_ENABLE_FTS3 SQLITE_ENABLE_FTS3_PARENTHESIS SQLITE_ENABLE_FTS5 SQLITE_ENABLE_JSON1 \
    SQLITE_ENABLE_LOAD_EXTENSION=1 SQLITE_ENABLE_MEMORY_MANAGEMENT SQLITE_ENABLE_RTREE SQLITE_ENABLE_STAT4 \
    SQLITE_ENABLE_UNLOCK_NOTIFY SQLITE_SOUNDEX SQLITE_THREADSAFE=1 SQLITE_USE_URI HAVE_USLEEP=1 HAVE_ISNAN HAVE_LOCALTIME_R";

fn main() {
    println!("cargo:rerun-if-env-changed=LIBSQLITE3_FLAGS");
    let is_linux = env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux");
    if !is_linux || env::var_os("LIBSQLITE3_FLAGS").is_some() {
        return;
    }
    // Unset when the system's SQLite is linked.
    let Ok(sources) = env::var("DEP_SQLITE3_INCLUDE") else {
        return;
    };
    let mut build = cc::Build::new();
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        build.opt_level(1);
    }
    build
        .file(format!("{sources}/sqlite3.c"))
        .flags(
            TUNING
                .split(' ')
                .chain(BUNDLED.split(' '))
                .map(|flag| format!("-D{flag}")),
        )
        .warnings(false)
        .link_lib_modifier("+whole-archive")
        .compile("tim_sqlite3");
}
