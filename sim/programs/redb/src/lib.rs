//! Numbers under names: redb behind blocking sockets, with a thread for each connection. It knows
//! nothing of the simulator. A request is a line, `NAME` or `NAME NUMBER`.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use redb::{Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const NUMBERS: TableDefinition<&str, u64> = TableDefinition::new("numbers");

/// Serves on port 7000. With the variable `LAZY=true`, commits are not synced.
pub fn main() -> Result {
    let (db, listener) = (&open()?, TcpListener::bind("0.0.0.0:7000")?);
    std::thread::scope(|scope| {
        for stream in listener.incoming().flatten() {
            scope.spawn(move || serve(db, &stream).ok());
        }
    });
    Ok(())
}

/// A new database gets its name when it is whole.
fn open() -> Result<Database> {
    if !fs::exists("numbers.redb")? {
        File::create("new.redb")?;
        let db = Database::create("new.redb")?;
        let transaction = db.begin_write()?;
        transaction.open_table(NUMBERS)?;
        transaction.commit()?;
        fs::rename("new.redb", "numbers.redb")?;
    }
    File::open(".")?.sync_all()?;
    Ok(Database::open("numbers.redb")?)
}

fn serve(db: &Database, mut stream: &TcpStream) -> Result {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let request = line.strip_suffix('\n').ok_or("the request is cut short")?;
    let reply = match request.split_once(' ') {
        Some((name, value)) => {
            let mut transaction = db.begin_write()?;
            if std::env::var("LAZY")? == "true" {
                transaction.set_durability(Durability::None)?;
            }
            transaction.open_table(NUMBERS)?.insert(name, value.parse::<u64>()?)?;
            transaction.commit()?;
            "written".to_owned()
        }
        None => {
            let table = db.begin_read()?.open_table(NUMBERS)?;
            let found = table.get(request)?;
            found.map_or("none".to_owned(), |found| found.value().to_string())
        }
    };
    Ok(stream.write_all(format!("{reply}\n").as_bytes())?)
}
