//! The errors of files.

use alloc::rc::Rc;

use super::Done;
use crate::canon::{Lower, Out};
use crate::streams::{self, Failure};
use crate::table::{self, Handle};

/// An error number of preview 1.
#[derive(Clone, Copy)]
pub struct Error(u8);

/// The error number for each case of error-code, in their order.
const NUMBERS: [u8; 37] = [
    2, 6, 7, 8, 10, 16, 19, 20, 22, 25, 26, 27, 28, 29, 31, 32, 34, 35, 37, 43, 44, 46, 48, 51, 54, 55, 56, 58, 59, 60,
    61, 63, 64, 69, 70, 74, 75,
];

const NAMES: &str = "access would-block already bad-descriptor busy deadlock quota exist file-too-large \
    illegal-byte-sequence in-progress interrupted invalid io is-directory loop too-many-links message-size \
    name-too-long no-device no-entry no-lock insufficient-memory insufficient-space not-directory not-empty \
    not-recoverable unsupported no-tty no-such-device overflow not-permitted pipe read-only invalid-seek \
    text-file-busy cross-device";

impl Error {
    pub const BAD_DESCRIPTOR: Error = Error(8);
    const QUOTA: Error = Error(19);
    pub const ILLEGAL_BYTES: Error = Error(25);
    pub const IO: Error = Error(29);
    pub const NAME_TOO_LONG: Error = Error(37);
    const UNSUPPORTED: Error = Error(58);
    pub const OVERFLOW: Error = Error(61);
    pub const NOT_PERMITTED: Error = Error(63);

    fn case(self) -> usize {
        NUMBERS.iter().position(|&number| number == self.0).unwrap_or_else(|| Error::IO.case())
    }

    pub fn name(self) -> &'static [u8] {
        crate::text::parts(NAMES.as_bytes(), b' ').nth(self.case()).unwrap_or_default()
    }
}

/// Turns the result of a function of preview 1 into a Result.
pub fn check(errno: u32) -> Done {
    match errno {
        0 => Ok(()),
        // WASI 0.2 has no cases for these numbers.
        33 | 41 => Err(Error::QUOTA),    // EMFILE, ENFILE
        52 => Err(Error::UNSUPPORTED),   // ENOSYS
        76 => Err(Error::NOT_PERMITTED), // ENOTCAPABLE
        _ => Err(Error(errno as u8)),
    }
}

impl Lower for Error {
    const SIZE: usize = 1;
    const ALIGN: usize = 1;
    fn store(&self, at: usize) {
        (self.case() as u8).store(at);
    }
}

impl From<Error> for streams::Error {
    fn from(error: Error) -> Self {
        streams::Error::Failed(Failure::File(error))
    }
}

#[export_name = "wasi:filesystem/types#filesystem-error-code"]
extern "C" fn error_code(error: Handle, out: Out<Option<Error>>) {
    out.put(match *table::get::<Rc<Failure>>(error) {
        Failure::File(error) => Some(error),
        _ => None,
    });
}
