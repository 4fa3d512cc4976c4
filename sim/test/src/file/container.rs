//! What surrounds the programs of a service with an image: its mounts, its user and its variables.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::Program;
use starling_guest::host_files;
use starling_guest::internal::{Body, Extras, Root, Tree as _, TreeEntry};
use starling_image::Image;

use super::node::Node;
use super::test_commands::{self, STOP_FAULTS};
use super::tree::{Contents, Files, Mounted};
use super::volumes::{self, Volume, normal};
use super::{Context, Problem, Read, locate, text};

/// The image of a container.
#[derive(Clone)]
pub(super) struct Images {
    pub(super) own: Arc<Image>,
    /// After an upgrade: that of the first version. Volumes stay as that one has filled them.
    pub(super) first: Option<Arc<Image>>,
}

impl Images {
    pub(super) const fn only(own: Arc<Image>) -> Self {
        Self { own, first: None }
    }
}

pub(super) struct Container {
    pub(super) files: Arc<Files>,
    pub(super) root: Root,
    pub(super) working: PathBuf,
    pub(super) environment: BTreeMap<String, String>,
    /// That of its user.
    home: String,
}

impl Container {
    /// What the image lacks goes to `missing`.
    pub(super) fn read(
        context: &Context<'_>,
        node: &Node,
        Images { own: image, first }: Images,
        missing: &mut Vec<Problem>,
    ) -> Read<Self> {
        let config = &Arc::clone(&image).config;
        let working = normal(
            &Path::new("/")
                .join(node.get("working_dir").map_or(&*config.working_folder, Node::text)),
        );
        let mut mounts = vec![Mounted {
            target: "/".into(),
            contents: Contents::Image,
            is_read_only: node.is_on("read_only")?,
        }];
        let lasting = config
            .volumes
            .iter()
            .filter(|path| first.as_ref().is_none_or(|first| first.config.volumes.contains(path)));
        let lasting = Vec::from_iter(lasting);
        mounts.extend(config.volumes.iter().map(|path| {
            writable(path, if lasting.contains(&path) { Contents::Volume } else { Contents::Image })
        }));
        let mut volatile = Vec::from_iter(
            node.items_of("tmpfs").iter().filter_map(|item| item.text().split(':').next()),
        );
        for item in node.items_of("volumes") {
            let volume = Volume::read(item)?;
            if item.get("type").is_some_and(|kind| kind.text() == "tmpfs") {
                volatile.push(volume.target);
            } else {
                mounts.push(Mounted {
                    is_read_only: volume.is_read_only,
                    ..writable(volume.target, contents(context, item, &volume)?)
                });
            }
        }
        mounts.extend(volatile.iter().map(|path| writable(path, empty_folder(0o1777))));
        for (key, folder) in [("secrets", "/run/secrets"), ("configs", "/")] {
            for item in node.items_of(key) {
                mounts.push(secret(context, key, item, folder.as_ref())?);
            }
        }
        let version = first.is_some().into();
        let mut files = Files {
            first: first.unwrap_or_else(|| Arc::clone(&image)),
            image,
            mounts: Vec::new(),
            folders: vec!["/etc".into()],
            user: [0; 2],
            project: context.folder.into(),
        };
        mounts.sort_by_key(|one| one.target.iter().count());
        for one in mounts {
            mount(context, &mut files, one).map_err(|why| node.problem(why))?;
        }
        let user = User::find(
            &files,
            node.get("user").map_or(&config.user, Node::text),
            node.items_of("group_add"),
        );
        let user = user
            .map_err(|why| missing.push(node.get("user").unwrap_or(node).problem(why)))
            .unwrap_or_default();
        for (path, text) in node.entries_of("files") {
            let entry = TreeEntry::new(
                Body::Bytes(text.text().as_bytes().into()),
                if text.text().starts_with("#!") { 0o755 } else { 0o644 },
                user.ids,
            );
            let one =
                writable(volumes::guest_path(path, &working, path.text())?, Contents::Given(entry));
            mount(context, &mut files, one).map_err(|why| path.problem(why))?;
        }
        let mut defaults = vec![("HOME", &*user.home), ("PATH", locate::SYSTEM)];
        if let Some(program) = test_commands::stop_faults(context, &files) {
            let (target, contents) = (STOP_FAULTS.into(), Contents::Given(program));
            files.mounts.push(Mounted { target, contents, is_read_only: true });
            defaults.push(("ANTITHESIS_STOP_FAULTS", STOP_FAULTS));
        }
        let working = files.resolve(&working);
        files.folders.push(working.clone());
        files.user = user.ids;
        let files = Arc::new(files);
        let mut root = Root::new(files.clone());
        (root.user, root.groups, root.has_init) = (user.ids, user.groups, node.is_on("init")?);
        root.volatile = volatile.iter().map(|path| files.resolve(path.as_ref())).collect();
        let volumes = files
            .mounts
            .iter()
            .filter(|one| !one.is_read_only && !matches!(one.contents, Contents::Image));
        (root.version, root.volumes) = (version, volumes.map(|one| one.target.clone()).collect());
        let all = defaults
            .into_iter()
            .chain(config.environment.iter().filter_map(|line| line.split_once('=')));
        Ok(Self {
            files,
            root,
            working,
            environment: all.map(|(name, value)| (name.into(), value.into())).collect(),
            home: user.home,
        })
    }

    /// Lets `program` run as the user `wanted`. Its `HOME` follows, unless that was set.
    pub(super) fn switch_user(
        &self,
        mut program: Program,
        wanted: &str,
        home: &str,
    ) -> Result<Program, String> {
        let (user, mut root) = (User::find(&self.files, wanted, &[])?, self.root.clone());
        (root.user, root.groups) = (user.ids, user.groups);
        Extras::of(&mut program).root = Some(root);
        Ok(if home == self.home { program.env("HOME", user.home) } else { program })
    }

    /// The path of the program `name`, which may be in one of the `folders` of a `PATH`.
    pub(super) fn find(
        &self,
        name: &str,
        folders: &str,
        working: &Path,
    ) -> Result<PathBuf, String> {
        let folders = if name.contains('/') { "" } else { folders };
        let mut why = if folders.is_empty() {
            "the image has no such file".to_owned()
        } else {
            format!("the image does not have it in {folders}")
        };
        for path in folders.split(':').map(|folder| working.join(folder).join(name)) {
            match self.files.entry(&self.files.resolve(&path)) {
                Some(found) if found.body != Body::Folder && found.permissions & 0o111 != 0 => {
                    return Ok(path);
                }
                Some(_) => why = format!("{} is not executable", path.display()),
                None => {}
            }
        }
        Err(why)
    }
}

fn mount(context: &Context<'_>, files: &mut Files, one: Mounted) -> Result<(), String> {
    // Each name of its path is compared with all mounts.
    context.spend(files.mounts.len() * one.target.as_os_str().len())?;
    files.mounts.push(Mounted { target: files.resolve(&one.target), ..one });
    Ok(())
}

fn writable(target: impl AsRef<Path>, contents: Contents) -> Mounted {
    Mounted { target: normal(&Path::new("/").join(target)), contents, is_read_only: false }
}

const fn empty_folder(permissions: u32) -> Contents {
    Contents::Given(TreeEntry::new(Body::Folder, permissions, [0; 2]))
}

fn contents(context: &Context<'_>, item: &Node, volume: &Volume<'_>) -> Read<Contents> {
    let Volume { source, target, .. } = volume;
    let option =
        |group, key| item.get(group).and_then(|all| all.get(key)).map(Node::flag).transpose();
    if volumes::is_of_the_kernel(target.as_ref()) {
        context.warn(item.problem(format!("note: the simulated kernel has its own {target}")));
        return Ok(Contents::Image);
    } else if !volume.is_bind {
        return Ok(if Volume::is_nocopy(item)? { empty_folder(0o755) } else { Contents::Volume });
    }
    let is_missing = host_files::status(&context.path(item, source))
        .is_err_and(|error| error.kind() == ErrorKind::NotFound);
    if is_missing && option("bind", "create_host_path")?.unwrap_or(!item.is_map()) {
        context.warn(item.problem(format!("note: there is no {source}, so it is an empty folder")));
        return Ok(empty_folder(0o755));
    }
    let real = real(context, item, source)?;
    match host_files::status(&real) {
        // This is how Compose files hide a file of the image.
        _ if real == Path::new("/dev/null") => {
            Ok(Contents::Given(TreeEntry::new(Body::Link(real), 0o777, [0; 2])))
        }
        Ok(kind) if !kind.is_file() && !kind.is_dir() => {
            item.refuse(format!("{source} is neither a file nor a folder"))
        }
        Ok(_) | Err(_) => Ok(Contents::Real(real)),
    }
}

/// A real path that the image gets. One outside of the project is pointed out.
fn real(context: &Context<'_>, at: &Node, path: &str) -> Read<PathBuf> {
    let real = host_files::canonical(&context.path(at, path))
        .map_err(|error| at.problem(format!("cannot read {path}: {error}")))?;
    if !real.starts_with(context.folder) {
        context.warn(
            at.problem(format!("note: images can read {}, outside of the project", real.display())),
        );
    }
    Ok(real)
}

/// An item of `secrets` or `configs`.
fn secret(context: &Context<'_>, key: &str, item: &Node, folder: &Path) -> Read<Mounted> {
    let name = item.get("source").unwrap_or(item);
    let (declared, target) = (
        context.declared(key, name)?,
        normal(&folder.join(item.get("target").unwrap_or(name).text())),
    );
    let text = match (declared.get("file"), declared.get("environment")) {
        (Some(file), _) => {
            return Ok(Mounted {
                target,
                contents: Contents::Real(real(context, file, file.text())?),
                is_read_only: true,
            });
        }
        (None, Some(name)) => context
            .variables
            .get(name.text())
            .ok_or_else(|| name.problem(format!("the variable {} has no value", name.text())))?,
        (None, None) => declared.need("content")?.text(),
    };
    context.spend(text.len()).map_err(|why| item.problem(why))?;
    let number = |key, radix| {
        item.optional(key, |at| {
            u32::from_str_radix(at.text().trim_start_matches("0o"), radix)
                .map_err(|_| at.problem(format!("`{}` is no {key}", at.text())))
        })
    };
    let owner = [number("uid", 10)?.unwrap_or(0), number("gid", 10)?.unwrap_or(0)];
    let entry = TreeEntry::new(
        Body::Bytes(text.as_bytes().into()),
        number("mode", 8)?.unwrap_or(0o444) & 0o777,
        owner,
    );
    Ok(Mounted { target, contents: Contents::Given(entry), is_read_only: true })
}

/// The user and the group with which the program at `node` starts in `image`.
pub(super) fn user_of(node: &Node, image: &Arc<Image>) -> [u32; 2] {
    let wanted = node.get("user").map_or(&*image.config.user, Node::text);
    User::find(&Files::of(image), wanted, &[]).unwrap_or_default().ids
}

#[derive(Default)]
struct User {
    ids: [u32; 2],
    groups: Vec<u32>,
    home: String,
}

impl User {
    /// Looks up `user[:group]` and the `added` groups, each a name or a number.
    fn find(files: &Files, wanted: &str, added: &[Node]) -> Result<Self, String> {
        let texts = ["/etc/passwd", "/etc/group"].map(|path| {
            match files.entry(&files.resolve(path.as_ref())).map(|found| found.body) {
                Some(Body::Real(real, _)) => text::read(&real).unwrap_or_default(),
                Some(Body::Bytes(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
                _ => String::new(),
            }
        });
        let [users, groups] = texts.each_ref().map(|text| {
            Vec::from_iter(
                text.lines()
                    .map(|line| Vec::from_iter(line.split(':')))
                    .filter(|row| row.len() > 3),
            )
        });
        let id = |kind: &str, rows: &[Vec<&str>], name: &str| {
            let number = rows.iter().find(|row| row[0] == name).map_or(name, |row| row[2]);
            number.parse::<u32>().map_err(|_| format!("the image has no {kind} `{name}`"))
        };
        let (user, group) = wanted.split_once(':').unwrap_or((wanted, ""));
        let user = if user.is_empty() { "0" } else { user };
        let row = users.iter().find(|row| row[0] == user || row[2] == user);
        let first = if group.is_empty() { row.map_or("0", |row| row[3]) } else { group };
        let has_it = |members: &str| {
            group.is_empty() && row.is_some_and(|row| members.split(',').any(|name| name == row[0]))
        };
        let names = groups
            .iter()
            .filter(|row| has_it(row[3]))
            .map(|row| row[2])
            .chain(added.iter().map(Node::text));
        let mut all: Vec<u32> = names
            .chain([first])
            .map(|name| id("group", &groups, name))
            .collect::<Result<_, _>>()?;
        all.sort_unstable();
        all.dedup();
        let home = row.and_then(|row| row.get(5).copied()).unwrap_or("/").to_owned();
        Ok(Self {
            ids: [id("user", &users, user)?, id("group", &groups, first)?],
            groups: all,
            home,
        })
    }
}
