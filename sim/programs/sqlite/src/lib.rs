//! Numbers under names: axum with SQLite in WAL mode. It knows nothing of the simulator.

use std::error::Error;
use std::sync::{Arc, Mutex};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use rusqlite::{Connection, OptionalExtension as _};

type Db = Arc<Mutex<Connection>>;

/// Serves on port 8080. The variable `SYNCHRONOUS` is SQLite's setting of that name.
#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let db = Connection::open("numbers.db")?;
    db.pragma_update(None, "journal_mode", "WAL")?;
    db.pragma_update(None, "synchronous", std::env::var("SYNCHRONOUS")?)?;
    db.execute("CREATE TABLE IF NOT EXISTS numbers (name TEXT PRIMARY KEY, value INTEGER)", [])?;
    // A process that was killed may have left a commit that is not synced yet.
    db.pragma_update(None, "wal_checkpoint", "FULL")?;
    let app = Router::new().route("/{name}", get(read).put(write)).with_state(Arc::new(db.into()));
    Ok(axum::serve(tokio::net::TcpListener::bind("0.0.0.0:8080").await?, app).await?)
}

async fn read(State(db): State<Db>, Path(name): Path<String>) -> Reply<Option<i64>> {
    let sql = "SELECT value FROM numbers WHERE name = ?";
    with(db, move |db| db.query_row(sql, [name], |row| row.get(0)).optional()).await
}

async fn write(State(db): State<Db>, Path(name): Path<String>, value: Json<i64>) -> Reply<usize> {
    with(db, move |db| db.execute("REPLACE INTO numbers VALUES (?, ?)", (name, value.0))).await
}

type Reply<T> = Result<Json<T>, StatusCode>;

async fn with<T: Send + 'static>(
    db: Db,
    work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
) -> Reply<T> {
    let done = tokio::task::spawn_blocking(move || work(&*db.lock().ok()?).ok()).await;
    done.ok().flatten().map(Json).ok_or(StatusCode::INTERNAL_SERVER_ERROR)
}
