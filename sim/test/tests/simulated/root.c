// What root can do in a container, and what is left after it drops its rights. It passes on Linux,
// as process 1 with the capabilities that Docker gives.
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define FAILS(call, error) assert((call) == -1 && errno == (error))

static struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3};
static struct __user_cap_data_struct sets[2];

static unsigned effective(void) {
    assert(!syscall(SYS_capget, &header, sets));
    return sets->effective;
}

static int in_child(void) {
    int status;
    if (!fork()) return 1;
    assert(wait(&status) > 0 && status == 0);
    return 0;
}

int main(int count, char **words) {
    struct stat found;
    if (count == 2) return effective() != 1 << CAP_CHOWN || prctl(PR_GET_KEEPCAPS);
    if (count == 3) return getuid() != 70 || geteuid() != 0 || !effective();
    assert(getpid() == 1 && getppid() == 0 && effective() == 0xa80425fb);
    assert(!kill(1, SIGTERM) && !kill(1, SIGKILL) && !chroot("/"));
    assert(creat("/tmp/own", 0600) > 0 && !mkdir("/tmp/shared", 0));
    assert(!chown("/tmp/shared", 0, 50) && !chmod("/tmp/shared", 02770));
    assert(!seteuid(70) && !effective() && !access("/tmp/own", R_OK));
    FAILS(open("/tmp/own", O_RDONLY), EACCES);
    assert(!seteuid(0) && effective());
    if (in_child()) {
        assert(!prctl(PR_SET_KEEPCAPS, 1) && !setresuid(70, 70, 70) && !effective());
        FAILS(prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_CHOWN, 0, 0), EPERM);
        sets->inheritable = 1 << CAP_CHOWN;
        assert(!syscall(SYS_capset, &header, sets));
        assert(!prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_CHOWN, 0, 0));
        return execl(*words, *words, "ambient", NULL);
    }
    assert(!chmod(*words, 04755));
    if (in_child()) {
        int pair[2];
        struct ucred peer;
        assert(!setgroups(1, (gid_t[]){50}) && !setgid(71) && !setuid(70));
        FAILS(setuid(0), EPERM);
        FAILS(chroot("/"), EPERM);
        FAILS(setgroups(0, NULL), EPERM);
        FAILS(kill(1, 0), EPERM);
        FAILS(unlink("/tmp/own"), EPERM);
        FAILS(chmod("/tmp/own", 0666), EPERM);
        FAILS(creat("/etc/new", 0600), EACCES);
        assert(!fstat(creat("/tmp/shared/a", 0600), &found));
        assert(found.st_uid == 70 && found.st_gid == 50 && !chown("/tmp/shared/a", -1, 71));
        FAILS(chown("/tmp/shared/a", 0, -1), EPERM);
        assert(!socketpair(AF_UNIX, SOCK_STREAM, 0, pair));
        assert(!getsockopt(*pair, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer}));
        assert(peer.uid == 70 && peer.gid == 71);
        return execl(*words, *words, "set", "user", NULL);
    }
    if (in_child()) return fork() ? 0 : (sleep(1), getppid());
    assert(wait(&count) > 0 && WEXITSTATUS(count) == 1);
    return 0;
}
