//! Reads a price and writes an order, like the handlers in the benchmark of databases.

#[path = "../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use postgres::{types::Type, Client, NoTls};

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(order)
}

fn order(message: &guesthand::Message) -> guesthand::Result {
    let mut database = Client::connect("postgres://main", NoTls)?;
    let products = database.query_typed("SELECT name, price FROM products WHERE id = $1", &[(&7, Type::INT4)])?;
    let product = products.first().ok_or("there is no product 7")?;
    let name: String = product.try_get("name")?;
    let total = 2 * product.try_get::<_, i32>("price")?;
    database.query_typed(
        "INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)",
        &[(&message.id(), Type::TEXT), (&name, Type::TEXT), (&total, Type::INT4)],
    )?;
    Ok(())
}
