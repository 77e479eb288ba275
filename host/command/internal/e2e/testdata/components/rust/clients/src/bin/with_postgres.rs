//! Input: the URL of a database with the table notes.

use std::io::{Read, Write};

use clients::{describe, pattern, Result};
use postgres::fallible_iterator::FallibleIterator;
use postgres::{Client, NoTls};

fn main() -> Result {
    let mut database = Client::connect(&clients::input()?, NoTls)?;
    values(&mut database)?;
    transactions(&mut database)?;
    copy(&mut database)?;
    errors(&mut database)?;
    Ok(database.close()?)
}

fn values(database: &mut Client) -> Result {
    let row = database.query_one(
        "SELECT $1::text, $2::int8 + 1, $3::float8 / 2, $4::int4[], NULL::bool",
        &[&"Grüße", &(i64::MAX - 1), &0.5, &vec![1, 2, 3]],
    )?;
    let got: (&str, i64, f64, Vec<i32>, Option<bool>) = (row.get(0), row.get(1), row.get(2), row.get(3), row.get(4));
    println!("values: {got:?}");

    database.execute("INSERT INTO notes VALUES (1, 'large', $1)", &[&pattern(1_200_000)])?;
    println!("large: {}", describe(database.query_one("SELECT data FROM notes WHERE id = 1", &[])?.get(0)));

    let rows = database.query_raw("SELECT generate_series(1, $1::int4)", [5000])?;
    println!("sum of rows: {}", rows.fold(0, |sum, row| Ok(sum + row.get::<_, i32>(0)))?);
    Ok(())
}

fn transactions(database: &mut Client) -> Result {
    let insert = database.prepare("INSERT INTO notes VALUES ($1, $2)")?;
    let mut outer = database.transaction()?;
    outer.execute(&insert, &[&2, &"committed"])?;
    let mut inner = outer.transaction()?;
    inner.execute(&insert, &[&3, &"behind a savepoint"])?;
    inner.rollback()?;
    let portal = outer.bind("SELECT id FROM notes ORDER BY id", &[])?;
    for _ in 0..3 {
        let ids: Vec<i32> = outer.query_portal(&portal, 1)?.iter().map(|row| row.get(0)).collect();
        println!("portal: {ids:?}");
    }
    outer.commit()?;
    database.transaction()?.execute(&insert, &[&4, &"dropped"])?;
    Ok(())
}

fn copy(database: &mut Client) -> Result {
    let lines: String = (100..2100).map(|id| format!("{id}\tnote {id}\n")).collect();
    let mut writer = database.copy_in("COPY notes (id, text) FROM STDIN")?;
    for piece in lines.as_bytes().chunks(5000) {
        writer.write_all(piece)?;
    }
    println!("copied in: {}", writer.finish()?);
    let mut back = String::new();
    database.copy_out("COPY (SELECT id, text FROM notes WHERE id >= 100 ORDER BY id) TO STDOUT")?.read_to_string(&mut back)?;
    println!("copied out the same: {}", back == lines);
    Ok(())
}

fn errors(database: &mut Client) -> Result {
    for statement in ["INSERT INTO notes VALUES (1)", "SELECT 1 / 0", "SELEKT"] {
        let error = database.execute(statement, &[]).err().ok_or("a wrong statement has succeeded")?;
        println!("error: {:?}", error.code().map(|state| state.code()));
    }
    println!("rows: {}", database.query_one("SELECT count(*) FROM notes", &[])?.get::<_, i64>(0));
    Ok(())
}
