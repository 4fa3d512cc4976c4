//! All keys of the file. The JSON Schema and the tables of the reference are made from these.

use super::shape::Key;
use super::shape::Shape::{self, Either, Keys, List, Named, Text, Word};

/// One text, or a list of them.
const TEXTS: Shape = Either(&[Text, List(&Text)]);
const TEMPLATES: Shape =
    Either(&[Text, List(&Either(&[Text, Keys(&[REQUEST])])), Keys(&[REQUEST])]);
const SELECTOR: Shape = Either(&[Text, Keys(&[SELECTORS])]);
const VARIABLES: Shape = Either(&[Named(&Text), List(&Text)]);
const HOOKS: Shape = Either(&[Text, List(&Either(&[Text, List(&Text), Keys(&[HOOK])]))]);
pub(super) const RESTART: Shape = Word(&["no", "always", "on-failure", "unless-stopped"]);

const DISK: Shape = Word(&["ext4", "xfs", "posix"]);

const ANY_MAP: Shape = Named(&Text);
const SECRETS: Shape = List(&Either(&[Text, Keys(&[SECRET_USE])]));
pub(super) const INCLUDE: Shape = Either(&[Text, List(&Either(&[Text, Keys(&[INCLUDED])]))]);
pub(super) const EXTENDS: Shape = Either(&[Text, Keys(&[EXTENDED])]);

pub(super) const FILE: Shape = Keys(&[TOP]);

pub(super) const TOP: &[Key] = &[
    ("include", INCLUDE, "[Other files](compose.md#several-files), to which this one adds."),
    (
        "services",
        Named(&Keys(&[PROGRAM, SERVICE, COMPOSE, CONTAINER])),
        "The programs under test, by their host names.",
    ),
    (
        "workload",
        Keys(&[WORKLOAD, PROGRAM, PLACE, CONTAINER]),
        "The operations of the clients, and what must hold.",
    ),
    (
        "scripts",
        Named(&Either(&[Text, List(&Text), Keys(&[PROGRAM, SCRIPT, PLACE, CONTAINER])])),
        "Commands that fail the run by their exit codes, by name.",
    ),
    (
        "antithesis",
        TEXTS,
        "The [templates of test commands](tests.md#antithesis) that run, or `true` or `false`. \
         Default: all that the images have.",
    ),
    ("faults", TEXTS, "The faults of each service that names none. Default: `[usual]`."),
    (
        "max_failing",
        Text,
        "The most replicas of all services together that [fail at once](faults.md#limit-the-faults).",
    ),
    (
        "disk",
        DISK,
        "The [file system](faults.md#file-systems) of each service that names none: `ext4`, \
         the default, `xfs` or `posix`.",
    ),
    (
        "known_failures",
        List(&Keys(&[KNOWN_FAILURE])),
        "[Failures](#known-failures) after which a sweep goes on.",
    ),
    (
        "date",
        Text,
        "When runs begin, such as `2027-03-31` or `2027-03-31T23:59:30Z`. Certificates must be \
         valid then. Default: 2026-01-01, or the day after the newest file of an image.",
    ),
    (
        "duration",
        Text,
        "The simulated time of faults and operations, 20s to 1h. Default: 40s, and up to 4m for a \
         long outage.",
    ),
    (
        "ready_timeout",
        Text,
        "The time in which all services must be ready, at the start and after the faults. \
         Default: 30s, and what each `healthcheck` adds.",
    ),
    (
        "min_checked",
        Text,
        "A sweep fails if the model has checked a smaller share of its cases, such as `20%`.",
    ),
    ("settle", Text, "A pause before the last operations and scripts, for replicas to converge."),
    (
        "mutants",
        Named(&Named(&Text)),
        "Planted bugs by name, each with the variables that switch it on in a service. For \
         `demo`, `mutants` and `--mutant`.",
    ),
    (
        "volumes",
        Named(&Keys(&[&[("name", Text, "Volumes with the same one are the same.")]])),
        "Named volumes, as in Compose. They need no declaration.",
    ),
    (
        "project_directory",
        Text,
        "In the first file: the folder that is mounted at `/app`, and from which paths count. \
         Default: that of the file.",
    ),
    ("name", Text, "Has no effect."),
    ("secrets", Named(&Keys(&[SECRET])), "By name, each with `file`, `environment` or `content`."),
    ("configs", Named(&Keys(&[SECRET])), "The same as `secrets`."),
    ("profiles", TEXTS, "Profiles that are active, beside those of `--profile`."),
    ("version", Text, "Has no effect."),
];

pub(super) const PROGRAM: &[Key] = &[
    (
        "command",
        TEXTS,
        "The program and its arguments. A text is split into words, but no shell runs it.",
    ),
    ("entrypoint", TEXTS, "Words before those of `command`."),
    (
        "environment",
        VARIABLES,
        "Variables, as a map or as a list of `NAME=value`. One without a value comes from your \
         shell.",
    ),
    (
        "env_file",
        Either(&[Text, List(&Either(&[Text, Keys(&[ENV_FILE])]))]),
        "Files with lines of `NAME=value`. `environment` goes before them.",
    ),
    ("working_dir", Text, "The folder in which it starts. Default: that of the image, or `/app`."),
    (
        "volumes",
        List(&Either(&[Text, Keys(&[VOLUME])])),
        "`./source:/target:ro` shows real files. Without `:ro`, each new disk gets a copy. \
         `name:/target` is an empty folder. Programs can [share](compose.md#shared-volumes) both.",
    ),
    (
        "files",
        Named(&Text),
        "Texts by path. Each new disk has them, and the program may change them.",
    ),
    ("mem_limit", Text, "More memory fails the run. Default: 4GiB."),
    (
        "spin_limit",
        Text,
        "A thread that makes no system call for longer fails the run. Default: 10s.",
    ),
    ("print_calls", Text, "With `true`, `replay -v` shows each system call, as `strace` does."),
];

pub(super) const SERVICE: &[Key] = &[
    ("replicas", Text, "The number of machines, up to 100. Default: 1."),
    ("scale", Text, "The same as `replicas`."),
    (
        "deploy",
        Keys(&[DEPLOY]),
        "Its `replicas` and the `condition` of its `restart_policy` count.",
    ),
    (
        "ready",
        Either(&[Text, Keys(&[READY])]),
        "A port, a URL such as `http://localhost:8080/health`, or `{ command: … }`. Default: \
         the port of the workload's `target`, or one of its `ports`, or else at once.",
    ),
    ("healthcheck", Keys(&[HEALTHCHECK]), "A command for readiness, as Compose writes it."),
    (
        "depends_on",
        Either(&[Text, List(&Text), Named(&Keys(&[DEPENDENCY]))]),
        "Services that start before its first start. With `condition: service_healthy` they are \
         ready by then. With `service_completed_successfully` they run once, and have ended.",
    ),
    (
        "pre_start",
        Either(&[Text, List(&Either(&[Text, List(&Text), Keys(&[HOOK, INIT_CONTAINER])]))]),
        "Commands that prepare each replica's new disk, such as `initdb`. No fault hits them, \
         and what they write is durable. In a Compose file they [run once](compose.md#hooks).",
    ),
    (
        "post_ready",
        HOOKS,
        "Commands that run once on the first replica when all are ready, such as for a schema. \
         Only then is the service healthy. What they write is durable, also through this \
         service or one that it depends on.",
    ),
    (
        "restart",
        Text,
        "With `no`, the default, a program that ends by itself fails the run. With `always`, \
         `unless-stopped` or `on-failure` it starts again after 1 s. After a fault it always \
         does.",
    ),
    ("one_shot", Text, "With `true` it runs once, without faults, and must exit with 0."),
    (
        "script",
        Either(&[Text, Keys(&[SCRIPT])]),
        "With `true`, or with the keys of a script, it [is a script](tests.md#a-service-with-tests).",
    ),
    (
        "task",
        Either(&[Text, Keys(&[TASK])]),
        "With `true`, or with its [keys](#tasks), its command is [under test](commands.md) itself.",
    ),
    ("faults", TEXTS, "Its faults, in place of those of the file."),
    (
        "max_failing",
        Text,
        "The most of its replicas that [fail at once](faults.md#limit-the-faults).",
    ),
    ("upgrade", Keys(&[UPGRADE]), "Its [next version](deploys.md#upgrades), and a `migration`."),
    (
        "zero_downtime",
        Text,
        "With `true`, [no request may fail](deploys.md#zero-downtime) because it is deployed.",
    ),
    (
        "shared_start",
        Text,
        "With `false`, seeds do not [share](finding-bugs.md#share-a-start) its first disk, and \
         each starts all services itself.",
    ),
    (
        "trusted",
        Text,
        "With `true` it is a [dependency](faults.md#dependencies), and not under test.",
    ),
    (
        "mocks",
        TEXTS,
        "The hosts of [third parties](third-parties.md) for which it stands in, such as \
         `api.stripe.com`. It serves plain HTTP, and programs reach it by HTTPS. It is `trusted` \
         unless that says `false`.",
    ),
    (
        "repeatable",
        TEXTS,
        "HTTP requests that it may [get twice](faults.md#requests), such as `POST /orders` or \
         `PUT /items/*`.",
    ),
    ("disk", DISK, "Its file system, in place of that of the file."),
    (
        "torn_appends",
        Word(&["cut", "zeros", "garbage"]),
        "What a power loss leaves of an unsynced append. `cut`, the default: a part from its \
         start. `zeros`: also zeros in place of data. `garbage`: also random bytes.",
    ),
    (
        "kill",
        Word(&["any", "all"]),
        "With `any`, the default, half of the kills take only one child process. With `all`, \
         each takes all processes.",
    ),
];

pub(super) const COMPOSE: &[Key] = &[
    (
        "image",
        Text,
        "The [image](compose.md#images) that it runs in. Default: the host's programs.",
    ),
    (
        "build",
        Either(&[Text, Keys(&[BUILD])]),
        "A folder with a Dockerfile, or a map with its `context` and more.",
    ),
    ("pull_policy", Text, "With `never`, no registry is asked for its image."),
    ("extends", EXTENDS, "Another service, whose keys it starts with."),
    ("profiles", List(&Text), "It runs only if one of these is active."),
    (
        "ports",
        List(&Either(&[Text, ANY_MAP])),
        "They tell when it is [ready](compose.md#readiness), and scripts and clients reach them at \
         `localhost`. All ports are open to all.",
    ),
    ("expose", List(&Text), "Ports that only tell when it is ready."),
    ("container_name", Text, "Another name in DNS."),
    ("hostname", Text, "Another name in DNS, and what it calls its machine."),
    (
        "networks",
        Either(&[List(&Text), Named(&Keys(&[&[("aliases", List(&Text), "More names in DNS.")]]))]),
        "Only `aliases` count. All services are in one network.",
    ),
    ("links", List(&Text), "Like `depends_on`. `service:alias` also gives that one a name."),
    (
        "volumes_from",
        List(&Text),
        "Services whose volumes it shares. `service:ro` only reads them.",
    ),
    ("stdin_open", Text, "With `true` its stdin never ends. By default it is empty."),
    ("tty", Text, "The same. It gets no terminal."),
    ("post_start", HOOKS, "[Commands](compose.md#hooks) that run when its program has started."),
    ("pre_stop", HOOKS, "Commands that run when it is asked to stop, before the signal."),
    ("stop_signal", Text, "It asks the program to stop. Default: that of the image, or SIGTERM."),
    ("stop_grace_period", Text, "The time from that signal to SIGKILL. Default: 10s."),
];

/// Where a script or a client runs.
pub(super) const PLACE: &[Key] = &[
    ("image", Text, "The image that it runs in. Default: the host's programs."),
    ("build", Either(&[Text, Keys(&[BUILD])]), "The build of that image."),
    ("pull_policy", Text, "As for a service."),
    ("service", Text, "The service or replica that it [runs in](tests.md#where-a-test-runs)."),
];

/// The keys that need an image.
pub(super) const CONTAINER: &[Key] = &[
    ("user", Text, "`user` or `user:group`, as names or numbers. Default: that of the image."),
    ("group_add", List(&Text), "More groups."),
    ("init", Text, "With `true` the program is not process 1, and orphans are reaped."),
    ("read_only", Text, "With `true` only its volumes can be changed."),
    ("tmpfs", TEXTS, "Folders that are empty at each start."),
    ("secrets", SECRETS, "Those of the file that it gets, in `/run/secrets` or at a `target`."),
    ("configs", SECRETS, "The same, in `/`."),
];

pub(super) const WORKLOAD: &[Key] = &[
    (
        "model",
        Word(&["register", "set", "counter", "lock", "queue", "log", "transactions"]),
        "`register`, `set`, `counter`, `lock`, `queue`, `log` or `transactions`. Without one, \
         no response is checked.",
    ),
    (
        "protocol",
        Word(&["resp", "http", "https", "command"]),
        "`resp`, `http` or `https`. Leave it out for a `command`.",
    ),
    (
        "strict",
        TEXTS,
        "`true`, or a list of [further demands](#strict-workloads). Default: `false`.",
    ),
    ("target", TEXTS, "`service:port` for all replicas, `service-1:port` for one, or a list."),
    (
        "requests",
        Named(&TEMPLATES),
        "A template for each operation. With HTTP it may be a list of requests.",
    ),
    (
        "operations",
        List(&Text),
        "The operations that are drawn. Default: those with a template; for a `command`, those \
         that the model needs.",
    ),
    (
        "no_effect",
        TEXTS,
        "The HTTP statuses or RESP error codes after which a request has certainly had no \
         effect. After other errors that is unknown.",
    ),
    ("headers", Named(&Text), "Headers of each HTTP request."),
    ("login", TEMPLATES, "The HTTP requests with which each client [logs in](#logins)."),
    (
        "cookies",
        Text,
        "Whether each client keeps cookies. Default: `true` with `login` or a list of requests.",
    ),
    ("encoding", Word(&["base64"]), "With `base64`, keys and values travel in that form."),
    ("password", Text, "For the `AUTH` of RESP."),
    ("clients", Text, "The number of clients, up to 100. By default each seed [draws](#load) it."),
    (
        "rate",
        Text,
        "The operations of all clients in a second, up to 1000. By default each seed draws 2 to \
         40.",
    ),
    ("timeout", Text, "After this time the outcome of an operation is unknown. Default: 5s."),
    (
        "max_value_size",
        Text,
        "Seeds pad values with letters, up to this size: at most 16MiB, or 64KiB in a set or a \
         log. By default a value is a number of up to 9 digits.",
    ),
    ("eventual", Text, "With `true`, only the last reads of a counter must be fresh."),
    (
        "lease",
        Text,
        "The time after which a lock ends by itself. Default: never. In an `exclusive` queue, \
         the least time until a message is offered again. Default: `redelivery`.",
    ),
    ("fencing", Text, "With `true`, the result of `acquire` is a token that must grow."),
    ("renewal", Text, "With `true`, the client [renews a lock](#locks-that-renew-themselves)."),
    (
        "redelivery",
        Text,
        "The time after which a queue offers a message without an `ack` again. Default: 10s.",
    ),
    (
        "exactly_once",
        Text,
        "With `true`, no message of a [queue](models.md#queues) is consumed twice.",
    ),
    ("ordered", Text, "With `true`, a queue delivers first in, first out."),
    ("exclusive", Text, "With `true`, a message has one consumer at a time."),
    (
        "isolation",
        Text,
        "The [level](models.md#transactions) of transactions. Default: `serializable`.",
    ),
    (
        "restart",
        RESTART,
        "With `no`, the default, a `command` that ends fails the run. Else the outcome is \
         unknown.",
    ),
];

const SELECTORS: &[Key] = &[
    ("header", Text, "The name of a header of the response."),
    ("cookie", Text, "The name of a cookie that the client has."),
    (
        "regex",
        Text,
        "A regular expression for the body. It selects its first group, if it has one.",
    ),
];

pub(super) const REQUEST: &[Key] = &[
    ("method", Text, "Default: `GET`, or with a body `POST`."),
    ("path", Text, "The path and the query."),
    ("headers", Named(&Text), "More headers."),
    ("body", Text, "A text. If it is a JSON object or array, so is the default `Content-Type`."),
    ("form", Named(&Text), "The fields of a form, in place of `body`. They are sent URL-encoded."),
    ("result", SELECTOR, "The [selector](#selectors) of the result. Default: the whole body."),
    ("receipt", SELECTOR, "In `dequeue`: the selector of what `ack` gets as `{{receipt}}`."),
    ("capture", Named(&SELECTOR), "Names with their selectors. Later requests have `{{name}}`."),
    (
        "success",
        TEXTS,
        "The statuses of a success. Default: 200 to 299. A redirect in this list is not followed.",
    ),
    (
        "absent",
        TEXTS,
        "The statuses with the result `null`. Default: 204 and 404 for `read` and `dequeue`.",
    ),
    (
        "rejected",
        TEXTS,
        "The statuses with the result `false`. Default: 404, 409, 412 and 423 for `cas`, \
         `acquire` and `release`.",
    ),
];

pub(super) const SCRIPT: &[Key] = &[
    ("extends", EXTENDS, "Another script, whose keys it starts with."),
    (
        "when",
        Word(&["after_healing", "during_faults", "during_and_after", "throughout"]),
        "`after_healing`, the default, runs it once at the end. `during_faults` runs it at \
         drawn times. `during_and_after` does both, and [allows failures](tests.md#suites) under \
         faults. `throughout` starts it with the faults, and again 250 ms after each end.",
    ),
    (
        "controls",
        TEXTS,
        "The services that it may [stop and start](deploys.md#scripts-that-stop-and-start-services), \
         or `true` for all.",
    ),
    (
        "explore",
        Text,
        "With `false` it is an [audit](explore.md#tests-and-audits), which `explore` does not \
         disturb.",
    ),
    (
        "carry",
        Text,
        "With `false`, `explore` does not [carry it through an outage](verdicts.md#through-the-outage), \
         and repeats none of its requests.",
    ),
    ("runs", Text, "Each seed draws 1 to so many runs under faults. Default: 10."),
    ("timeout", Text, "It is killed after this time, and is inconclusive. Default: 60s."),
    (
        "inconclusive",
        TEXTS,
        "The exit codes that neither pass nor fail, as for a service that is down. Default: 75.",
    ),
];

pub(super) const TASK: &[Key] = &[
    ("files", TEXTS, "The files and folders that it may change. Default: all of `/app`."),
    (
        "check",
        Text,
        "A line for `sh` that must exit with 0 after each fault. Default: a comparison with the \
         undisturbed run.",
    ),
    (
        "timeout",
        Text,
        "The simulated time in which the command and the check must end. Default: 60s.",
    ),
];

const UPGRADE: &[Key] = &[
    ("migration", HOOKS, "Commands that run once in the next version, before any replica gets it."),
    ("image", Text, "Its image."),
    ("build", Either(&[Text, Keys(&[BUILD])]), "Its build, on top of that of the service."),
    ("command", TEXTS, "Its program and arguments."),
    ("entrypoint", TEXTS, "Words before those of `command`."),
    ("environment", VARIABLES, "Variables on top of those of the service."),
    (
        "env_file",
        Either(&[Text, List(&Either(&[Text, Keys(&[ENV_FILE])]))]),
        "More files with variables.",
    ),
    ("working_dir", Text, "The folder in which it starts."),
    ("user", Text, "Its user in the image."),
    ("ready", Either(&[Text, Keys(&[READY])]), "How to tell that it is ready."),
    ("healthcheck", Keys(&[HEALTHCHECK]), "The same, as Compose writes it."),
    ("stop_signal", Text, "It asks the program to stop."),
    ("stop_grace_period", Text, "The time from that signal to SIGKILL."),
];

const KNOWN_FAILURE: &[Key] = &[
    ("check", Text, "The name of a check, a script or an assertion, or `crash`."),
    ("symptom", Text, "A part of the text that a replay prints about the failure."),
];

const HOOK: &[Key] = &[
    ("command", TEXTS, "The program and its arguments."),
    ("environment", VARIABLES, "More variables."),
    ("user", Text, "Its user in the image."),
    ("working_dir", Text, "The folder in which it starts."),
    ("privileged", Text, "Has no effect."),
    ("per_replica", Text, "With `true` it runs on each replica, and with `false` on the first."),
];

const INIT_CONTAINER: &[Key] =
    &[("image", Text, "It runs in a container of this image, with the volumes of its service.")];

const READY: &[Key] = &[
    ("port", Text, "A TCP port that must accept connections."),
    ("http", Text, "A URL, or a path on `port`, whose status must be below 400."),
    ("command", TEXTS, "It runs on the replica's machine, and must exit with 0."),
];

const HEALTHCHECK: &[Key] = &[
    ("test", TEXTS, "A line for the shell, or a list that begins with CMD, CMD-SHELL or NONE."),
    ("timeout", Text, "The time for one attempt. Default: 30s."),
    ("interval", Text, "With `retries`, it adds to the default of `ready_timeout`. Default: 30s."),
    ("retries", Text, "Adds so many intervals to the default of `ready_timeout`."),
    ("start_period", Text, "Adds to the default of `ready_timeout`."),
    ("start_interval", Text, "The pause between attempts. Default: 500ms."),
    ("disable", Text, "With `true` there is no check."),
];

const DEPENDENCY: &[Key] = &[
    (
        "condition",
        Word(&["service_started", "service_healthy", "service_completed_successfully"]),
        "What to wait for. Default: `service_started`.",
    ),
    ("required", Text, "With `false` it may be in a profile that is not active."),
    ("restart", Text, "Has no effect: in Compose too, it does not apply to crashes."),
];

const VOLUME: &[Key] = &[
    (
        "type",
        Word(&["bind", "volume", "tmpfs"]),
        "`bind` for real files, `volume` for an empty folder.",
    ),
    ("bind", ANY_MAP, "Only `create_host_path` counts."),
    ("volume", ANY_MAP, "`nocopy` counts, and in a shared volume `subpath`."),
    ("tmpfs", ANY_MAP, "Has no effect."),
    ("consistency", Text, "Has no effect."),
    ("source", Text, "The real path, or the name of a volume."),
    ("target", Text, "The path that the program sees."),
    ("read_only", Text, "With `false`, the default, each new disk gets a copy."),
    (
        "shared",
        Text,
        "With `true`, all that mount the source share it. With `false`, this has a copy.",
    ),
];

const INCLUDED: &[Key] = &[
    ("path", TEXTS, "A file, or one with its overrides."),
    ("project_directory", Text, "Where its relative paths begin. Default: its folder."),
    ("env_file", TEXTS, "Defaults for its variables. Default: `.env` in that folder."),
];

const EXTENDED: &[Key] =
    &[("service", Text, "Its name."), ("file", Text, "Its file. Default: this one.")];

const ENV_FILE: &[Key] = &[
    ("path", Text, "The file."),
    ("required", Text, "With `false` it may be missing."),
    ("format", Word(&["raw"]), "With `raw`, quotes and `$` are plain text."),
];

const DEPLOY: &[Key] = &[
    ("replicas", Text, "The number of machines."),
    (
        "restart_policy",
        Keys(&[&[("condition", Word(&["none", "on-failure", "any"]), "Default: `any`.")]]),
        "It goes before `restart`.",
    ),
];

const BUILD: &[Key] = &[
    ("context", Text, "A folder or a URL. Default: the folder of the file."),
    ("dockerfile", Text, "Its path from the context."),
    ("dockerfile_inline", Text, "Its text."),
    ("args", VARIABLES, "The values of its `ARG`s."),
    ("target", Text, "The stage to build."),
    ("network", Text, "The network of its `RUN` steps."),
    (
        "additional_contexts",
        VARIABLES,
        "More contexts, by name. `service:NAME` is the image that it builds.",
    ),
    ("secrets", SECRETS, "The secrets that its steps may mount."),
    ("ssh", TEXTS, "The SSH agents or keys that its steps may mount."),
];

const SECRET: &[Key] = &[
    ("file", Text, "A real file."),
    ("environment", Text, "The variable that has its text."),
    ("content", Text, "Its text."),
];

const SECRET_USE: &[Key] = &[
    ("source", Text, "Its name."),
    ("target", Text, "The name or the path of its file."),
    ("uid", Text, "Its user, unless it is a real file."),
    ("gid", Text, "Its group, unless it is a real file."),
    ("mode", Text, "Its permissions in octal, unless it is a real file. Default: 0444."),
];
