//! Waits for a condition, and fails with its last state if it never holds.

use std::time::Duration;

use starling::runtime::time;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Calls `check` again and again until it returns `Ok`. Panics with the last `Err` after a timeout.
pub(crate) async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline = time::now() + TIMEOUT;
    loop {
        let began = time::now();
        match check().await {
            Ok(value) => return value,
            Err(state) => assert!(time::now() < deadline, "waited in vain until {what}: {state}"),
        }
        // A costly check leaves most of the processor to the nodes that it waits for.
        let pause = time::now().since(began) * 10;
        time::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(100))).await;
    }
}
