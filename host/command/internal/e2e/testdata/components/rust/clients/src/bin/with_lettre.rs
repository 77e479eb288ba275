//! Input: the port of a mail server on localhost, and the password.

use std::time::{Duration, UNIX_EPOCH};

use lettre::message::{header::ContentType, Attachment, MultiPart, SinglePart};
use lettre::transport::smtp::authentication::Credentials;
use lettre::{Message, SmtpTransport, Transport};

fn main() -> clients::Result {
    let input = clients::input()?;
    let (port, password) = input.split_once(' ').ok_or("want a port and a password")?;
    let port = port.parse()?;
    let server = |password: &str| {
        let login = Credentials::new("app".into(), password.into());
        SmtpTransport::builder_dangerous("localhost").port(port).credentials(login).build()
    };

    let invoice = Attachment::new("invoice.pdf".into()).body(clients::pattern(300_000), ContentType::parse("application/pdf")?);
    let text = SinglePart::plain("A line with a dot follows.\n.\nGrüße".to_string());
    let mail = Message::builder()
        .from("Jörg <shop@example.com>".parse()?)
        .to("ada@example.com".parse()?)
        .bcc("archive@example.com".parse()?)
        .subject("Rechnung für März")
        .date(UNIX_EPOCH + Duration::from_secs(1_800_000_000))
        .multipart(MultiPart::mixed().boundary("between-the-parts").singlepart(text).singlepart(invoice))?;

    println!("sent: {}", server(password).send(&mail)?.code());
    let refused = server("wrong").send(&mail).err().ok_or("a wrong password was accepted")?;
    println!("wrong password: {:?}", refused.status().map(|code| code.to_string()));
    Ok(())
}
