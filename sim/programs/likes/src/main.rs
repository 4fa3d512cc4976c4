//! The service of `sim/docs/your-system.md`. It does not sync its file, which `explore` finds.

use std::io::Write;

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let app = axum::Router::new().route("/like", axum::routing::post(like));
    axum::serve(tokio::net::TcpListener::bind("0.0.0.0:8080").await?, app).await
}

async fn like() -> String {
    let mut file = std::fs::File::options().create(true).append(true).open("likes").unwrap();
    file.write_all(b"+").unwrap();
    file.metadata().unwrap().len().to_string()
}
