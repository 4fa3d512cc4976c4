//! Finds the user's login for a registry, and gets a token with it.
//!
//! `oci-client` could fetch tokens too. But it looks for a challenge only at `/v2/`, and it drops
//! the status of the token server, so a busy server looks like a wrong password.

use std::env;
use std::path::{Path, PathBuf};

use docker_credential::{CredentialRetrievalError as NoLogin, DockerCredential};
use http_auth::ChallengeParser;
use oci_client::Reference;
use oci_client::client::ClientProtocol;
use oci_client::errors::OciDistributionError as Failure;
use oci_client::secrets::RegistryAuth;
use reqwest::StatusCode;
use reqwest::header::{ACCEPT, WWW_AUTHENTICATE};
use serde_json::Value;

use super::registry::ACCEPTED;

const TOKEN_RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The login of Docker or Podman for `host`. The error says why there is none.
pub(super) fn find(host: &str) -> Result<RegistryAuth, String> {
    // Docker keeps the login of its Hub under this name.
    let key = if host == "docker.io" { "https://index.docker.io/v1/" } else { host };
    let found = of_docker(key)
        .or_else(|why| docker_credential::get_podman_credential(host).map_err(|_| why));
    match found {
        Ok(DockerCredential::UsernamePassword(user, password)) => {
            Ok(RegistryAuth::Basic(user, password))
        }
        Ok(DockerCredential::IdentityToken(_)) => {
            Err("your login is an identity token, which only `docker pull` can use".to_owned())
        }
        Err(NoLogin::HelperFailure { helper, .. }) => Err(format!("{helper} has no login for it")),
        Err(why) => Err(format!("no login was found ({why})")),
    }
}

/// Docker asks its credential store first, and the library asks it last. A login in the file may be
/// left from the time before the store.
fn of_docker(key: &str) -> Result<DockerCredential, NoLogin> {
    let from_store = config_without_logins()
        .and_then(|config| docker_credential::get_credential_from_reader(&config[..], key).ok());
    from_store.map_or_else(|| docker_credential::get_credential(key), Ok)
}

/// `None`: Docker has no credential store.
fn config_without_logins() -> Option<Vec<u8>> {
    let in_home = || Some(Path::new(&env::var_os("HOME")?).join(".docker"));
    let folder = env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(in_home)?;
    let text = std::fs::read(folder.join("config.json")).ok()?;
    let mut config: Value = serde_json::from_slice(&text).ok()?;
    config.get("credsStore")?.as_str().filter(|name| !name.is_empty())?;
    config.as_object_mut()?.remove("auths");
    serde_json::to_vec(&config).ok()
}

/// What requests for `image` must carry: a token if its manifest asks for one, and else `login`.
pub(super) async fn authorize(
    image: &Reference,
    protocol: &ClientProtocol,
    login: &RegistryAuth,
) -> Result<RegistryAuth, Failure> {
    let client = reqwest::Client::builder().build()?;
    let scheme = if *protocol == ClientProtocol::Http { "http" } else { "https" };
    let (host, repository) = (image.resolve_registry(), image.repository());
    let version = image.digest().or(image.tag()).unwrap_or("latest");
    let url = format!("{scheme}://{host}/v2/{repository}/manifests/{version}");
    let response = client.get(url).header(ACCEPT, ACCEPTED.join(", ")).send().await?;
    let headers = response.headers().get_all(WWW_AUTHENTICATE);
    let challenge = headers.iter().find_map(|header| Challenge::parse(header.to_str().ok()?));
    let Some(Challenge { realm, service }) = challenge else {
        return match response.status() {
            status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                Err(failure(status))
            }
            _ => Ok(login.clone()),
        };
    };
    let mut query = vec![("scope", format!("repository:{repository}:pull"))];
    query.extend(service.map(|service| ("service", service)));
    let mut request = client.get(realm).query(&query);
    if let RegistryAuth::Basic(user, password) = login {
        request = request.basic_auth(user, Some(password));
    }
    token(request.send().await?).await.map(RegistryAuth::Bearer)
}

/// Where a registry wants its clients to get a token.
struct Challenge {
    realm: String,
    service: Option<String>,
}

impl Challenge {
    fn parse(header: &str) -> Option<Self> {
        let bearer = ChallengeParser::new(header)
            .map_while(Result::ok)
            .find(|one| one.scheme.eq_ignore_ascii_case("bearer"))?;
        let parameter = |name: &str| {
            let found = bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.to_unescaped())
        };
        Some(Self { realm: parameter("realm")?, service: parameter("service") })
    }
}

async fn token(mut response: reqwest::Response) -> Result<String, Failure> {
    if !response.status().is_success() {
        return Err(failure(response.status()));
    }
    let mut body = Vec::new();
    while body.len() <= TOKEN_RESPONSE_BYTES_MAX
        && let Some(part) = response.chunk().await?
    {
        body.extend(part);
    }
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let is_header = |text: &&str| !text.is_empty() && text.bytes().all(|c| c.is_ascii_graphic());
    let found =
        ["token", "access_token"].iter().find_map(|key| body[key].as_str().filter(is_header));
    found.map(str::to_owned).ok_or_else(|| {
        Failure::RegistryTokenDecodeError("its token server has sent no token".to_owned())
    })
}

fn failure(status: StatusCode) -> Failure {
    Failure::ServerError { code: status.as_u16(), url: String::new(), message: String::new() }
}
