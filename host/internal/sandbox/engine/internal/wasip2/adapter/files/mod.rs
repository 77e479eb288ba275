//! wasi:filesystem, on preview 1. The only preopened directory is `/`, which has /tmp and the granted folders.

mod descriptor;
mod error;
mod listing;
mod paths;
mod preview1;
mod transfer;

pub use descriptor::Descriptor;
pub use error::Error;
pub use listing::Listing;
pub use transfer::write_all;

type Done = Result<(), Error>;
