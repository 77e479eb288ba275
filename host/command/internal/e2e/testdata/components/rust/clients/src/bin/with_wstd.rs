//! Input: the URL of the tests' web server.

fn main() -> clients::Result {
    let server = clients::input()?;
    print!("{}", wstd::runtime::block_on(async move { clients::requests::make(&server).await })?);
    Ok(())
}
