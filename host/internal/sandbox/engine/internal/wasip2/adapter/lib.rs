//! WASI 0.2 inside the guest, on top of WASI preview 1 and guesthand_v1. docs/languages/components.md says how it behaves.
//!
//! The host links this shared library into each component. Every export `INTERFACE#FUNCTION` serves the guest's import
//! of that name, with the core signature of the canonical ABI. The adapter has no more rights than the guest: all that
//! it does goes through the host's usual calls.
//!
//! ```text
//! entry, cli, clocks, random, files, sockets, http      the interfaces
//! streams, poll                                         wasi:io, on which they build
//! calls, tasks                                          what goes on while the guest waits
//! table, canon, heap, host                              handles, layouts, memory and imports
//! ```
#![no_std]
#![allow(clippy::too_many_arguments)] // the canonical ABI decides the parameters

extern crate alloc;

#[macro_use]
mod text;

mod buffer;
mod calls;
mod canon;
mod cli;
mod clocks;
mod entry;
mod files;
mod global;
mod heap;
mod host;
mod http;
mod poll;
mod random;
mod sockets;
mod streams;
mod table;
mod tasks;
mod trap;
