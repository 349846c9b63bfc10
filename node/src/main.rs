//! Entry point of `tim-node`.

/// Most allocations on the message path are freed by another thread, which is slow with the glibc allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    tim_node::main()
}
