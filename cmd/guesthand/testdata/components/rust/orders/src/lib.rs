//! Reads a price and writes an order, for the test with kills and for the benchmark of databases.

#[path = "../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use postgres::{Client, NoTls};

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(order)
}

fn order(message: &guesthand::Message) -> guesthand::Result {
    let mut database = Client::connect("postgres://handler@main", NoTls)?;
    let product = database.query_one("SELECT name, price FROM products WHERE id = $1", &[&7])?;
    let name: &str = product.try_get("name")?;
    let total = 2 * product.try_get::<_, i32>("price")?;
    database.execute("INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)", &[&message.id(), &name, &total])?;
    Ok(())
}
