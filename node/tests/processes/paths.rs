//! Paths with `~` and variables, in a configuration, in the environment and in arguments.

use super::*;

/// A folder with `home`, `etc` for the configuration, and `work` in which commands run.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        for folder in ["home", "etc", "work"] {
            std::fs::create_dir(machine.path(folder)).unwrap();
        }
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.args(words.split(' ')).current_dir(self.path("work"));
        command.env("HOME", self.path("home")).env_remove("UNSET");
        command
    }

    /// Writes `etc/a.yml`, and returns the node's address.
    fn configure(&self, settings: &str) -> SocketAddr {
        let (http, rpc) = (ports::free(), ports::free());
        let config = format!(
            "cluster: c\nnode: a\nmembers: [{{name: a, rpc: '{rpc}', http: '{http}'}}]\n\
             replication: {{n: 1}}\nring: {{partitions: 8}}\n{BUSY_MACHINE}\n{settings}\n"
        );
        std::fs::write(self.path("etc/a.yml"), config).unwrap();
        http
    }

    /// Runs the node until `request` has the status 200. Returns the node's log.
    fn serve(&self, settings: &str, variables: &[(&str, &str)], request: &Request) -> String {
        let http = self.configure(settings);
        let mut node = self.command("serve --stop-with-stdin --config=$HOME/../etc/a.yml");
        node.envs(variables.iter().copied()).stdin(Stdio::piped()).stderr(Stdio::piped());
        let node = node.spawn().unwrap();
        let served = until("the node responds", async || {
            match Client::new(http).send(request.clone(), soon()).await {
                Ok(response) if response.status < 500 => Ok(response.status),
                other => Err(format!("{other:?}")),
            }
        });
        assert_eq!(task::block_on(1, served).unwrap(), 200, "{settings}");
        String::from_utf8(node.wait_with_output().unwrap().stderr).unwrap()
    }
}

fn printed(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn each_spelling_of_the_home_directory_finds_the_same_data() {
    let (machine, get) = (Machine::new(), Request::get("/v1/kv/b/k"));
    machine.serve("data: ~/x", &[], &Request::put("/v1/kv/b/k", "1"));
    machine.serve("data: ${HOME}/x", &[], &get);
    machine.serve("data: other", &[("STARLING_DATA", "~/x")], &get);
    assert!(machine.path("home/x/identity").exists());
    assert_eq!(printed(&mut machine.command("fsck --data=~/x")).0, Some(0));
    assert_eq!(printed(&mut machine.command("init --dir=~/new n1=127.0.0.1")).0, Some(0));
    machine.configure("secret_file: ~/new/secret");
    assert_eq!(printed(&mut machine.command("config --check ../etc/a.yml")).0, Some(0));
    let mut token = machine.command("token --name t --read b");
    assert_eq!(printed(token.env("STARLING_SECRET_FILE", "~/new/secret")).0, Some(0));
    let entries = |folder| std::fs::read_dir(machine.path(folder)).unwrap().count();
    assert_eq!((entries("work"), entries("etc")), (0, 1));
}

#[test]
fn data_in_a_directory_named_tilde_stays_in_use() {
    let (machine, get) = (Machine::new(), Request::get("/v1/kv/b/k"));
    machine.serve("data: ./~/x", &[], &Request::put("/v1/kv/b/k", "1"));
    let log = machine.serve("data: ~/x", &[], &get);
    assert!(log.contains("etc/~/x exists under that very name"), "{log}");
    assert!(!machine.path("home/x").exists());
    std::fs::rename(machine.path("etc/~"), machine.path("work/$UNSET")).unwrap();
    machine.serve("", &[("STARLING_DATA", "$UNSET/x")], &get);
}

#[test]
fn path_that_cannot_be_expanded_is_refused() {
    let machine = Machine::new();
    machine.configure("data: $UNSET/x");
    for (words, cause) in [
        ("serve --config ../etc/a.yml", "a.yml: data: UNSET is not set"),
        ("init --dir=~bob/x n1=127.0.0.1", "~USER is not expanded"),
    ] {
        let (code, text) = printed(&mut machine.command(words));
        assert!(code == Some(64) && text.contains(cause), "{text}");
    }
}
