//! The errors of HTTP.

use alloc::rc::Rc;

use crate::calls::{Answer, EXPIRED};
use crate::canon::{store_case, Lower, Out};
use crate::host;
use crate::streams::{self, Failure};
use crate::table::{self, Handle};
use crate::text::{self, Text};

/// The cases of error-code that occur here.
#[derive(Clone, Copy)]
pub enum Error {
    Dns,
    ConnectionRefused,
    ReadTimeout,
    Denied,
    RequestBodySize(Option<u64>),
    InvalidMethod,
    InvalidUri,
    UriTooLong,
    HeadersTooLarge,
    Incomplete,
    ResponseBodySize(Option<u64>),
    ResponseTimeout,
    Protocol,
    Internal(&'static str),
}

pub const INTERNAL: u8 = 38;

const NAMES: &str = "DNS-timeout DNS-error destination-not-found destination-unavailable destination-IP-prohibited \
    destination-IP-unroutable connection-refused connection-terminated connection-timeout connection-read-timeout \
    connection-write-timeout connection-limit-reached TLS-protocol-error TLS-certificate-error TLS-alert-received \
    HTTP-request-denied HTTP-request-length-required HTTP-request-body-size HTTP-request-method-invalid \
    HTTP-request-URI-invalid HTTP-request-URI-too-long HTTP-request-header-section-size HTTP-request-header-size \
    HTTP-request-trailer-section-size HTTP-request-trailer-size HTTP-response-incomplete \
    HTTP-response-header-section-size HTTP-response-header-size HTTP-response-body-size \
    HTTP-response-trailer-section-size HTTP-response-trailer-size HTTP-response-transfer-coding \
    HTTP-response-content-coding HTTP-response-timeout HTTP-upgrade-failed HTTP-protocol-error loop-detected \
    configuration-error internal-error";

pub fn name_of_case(case: usize) -> &'static [u8] {
    text::parts(NAMES.as_bytes(), b' ').nth(case).unwrap_or(b"unknown")
}

impl Error {
    /// Where the host's number has several causes, the text has the host's words for it. If the guest fails with that
    /// text, the host adds the cause.
    pub fn of_request(answer: &Answer) -> Error {
        match (answer.code, answer.head.as_slice()) {
            (host::NOT_GRANTED, _) => Error::Denied,
            (host::TOO_LARGE, _) => Error::Internal("too large"),
            (host::MALFORMED, _) => Error::InvalidUri, // the adapter has checked all else
            (host::TIMED_OUT, _) => Error::ResponseTimeout,
            (EXPIRED, _) => Error::ReadTimeout,
            (_, b"ECONNREFUSED") => Error::ConnectionRefused,
            (_, b"ENOTFOUND") => Error::Dns,
            _ => Error::Internal("not available"),
        }
    }

    pub fn of_upload(answer: &Answer) -> Error {
        match answer.code {
            host::TOO_LARGE => Error::RequestBodySize(None),
            _ => Error::of_request(answer),
        }
    }

    pub fn of_download(answer: &Answer) -> Error {
        match answer.code {
            host::TOO_LARGE => Error::ResponseBodySize(None),
            host::TIMED_OUT | EXPIRED => Error::ReadTimeout,
            _ => Error::Incomplete,
        }
    }

    fn case(self) -> u8 {
        match self {
            Error::Dns => 1,
            Error::ConnectionRefused => 6,
            Error::ReadTimeout => 9,
            Error::Denied => 15,
            Error::RequestBodySize(_) => 17,
            Error::InvalidMethod => 18,
            Error::InvalidUri => 19,
            Error::UriTooLong => 20,
            Error::HeadersTooLarge => 21,
            Error::Incomplete => 25,
            Error::ResponseBodySize(_) => 28,
            Error::ResponseTimeout => 33,
            Error::Protocol => 35,
            Error::Internal(_) => INTERNAL,
        }
    }

    pub fn text(self) -> Text {
        match self {
            Error::Internal(why) => text!(why),
            _ => text!(name_of_case(self.case().into())),
        }
    }
}

impl Lower for Error {
    const SIZE: usize = 32;
    const ALIGN: usize = 8;
    fn store(&self, at: usize) {
        match self {
            Error::Dns => store_case::<Self>(at, self.case(), &(Some(b"NXDOMAIN".as_slice()), None::<u16>)),
            Error::RequestBodySize(size) | Error::ResponseBodySize(size) => store_case::<Self>(at, self.case(), size),
            Error::HeadersTooLarge => store_case::<Self>(at, self.case(), &None::<u32>),
            Error::Internal(why) => store_case::<Self>(at, self.case(), &Some(why.as_bytes())),
            _ => store_case::<Self>(at, self.case(), &()),
        }
    }
}

impl From<Error> for streams::Error {
    fn from(error: Error) -> Self {
        streams::Error::Failed(Failure::Http(error))
    }
}

#[export_name = "wasi:http/types#http-error-code"]
extern "C" fn error_code(error: Handle, out: Out<Option<Error>>) {
    out.put(match *table::get::<Rc<Failure>>(error) {
        Failure::Http(error) => Some(error),
        _ => None,
    });
}
