//! `tim-app` as a library for Python, Kotlin and Swift, described in `docs/clients/bindings.md`.

tim_app::uniffi_reexport_scaffolding!();
