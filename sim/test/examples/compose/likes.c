// Counts likes in PostgreSQL, with a thread and a connection for each request.
// Without ROW_LOCK, two requests can read the same count, and one like is lost.
#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

// Reads messages until the server is ready again. A row goes to `count`. Returns 0 on an error.
static int await_ready(int db, long *count) {
    for (char kind = 0; kind != 'Z';) {
        char body[1024] = {0};
        uint32_t len;
        if (read(db, &kind, 1) != 1 || kind == 'E' || recv(db, &len, 4, MSG_WAITALL) != 4) return 0;
        len = ntohl(len) - 4;
        if (len >= sizeof body || recv(db, body, len, MSG_WAITALL) != len) return 0;
        if (kind == 'D') *count = atol(body + 6);
    }
    return 1;
}

static int query(int db, const char *sql, long *count) {
    char message[128] = {'Q'};
    message[4] = sprintf(message + 5, "%s", sql) + 5;
    return write(db, message, message[4] + 1) > 0 && await_ready(db, count);
}

static int log_in(int db, long *count) {
    static const char hello[] = "\0\0\0\27\0\3\0\0user\0postgres\0";
    struct addrinfo *found, wanted = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
    struct timeval limit = {.tv_sec = 3};
    setsockopt(db, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(db, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    if (getaddrinfo("db", "5432", &wanted, &found)) return 0;
    int failed = connect(db, found->ai_addr, found->ai_addrlen);
    freeaddrinfo(found);
    return !failed && write(db, hello, sizeof hello) > 0 && await_ready(db, count) &&
           query(db, "SET idle_in_transaction_session_timeout = 3000; BEGIN", count);
}

// Returns the status. After 503 nothing has changed.
static int handle(int db, const char *request, long *count) {
    long amount;
    int adds = sscanf(request, "POST /likes?add=%ld", &amount) == 1;
    char sql[100];
    sprintf(sql, "SELECT count FROM likes %s", adds && getenv("ROW_LOCK") ? "FOR UPDATE" : "");
    if (!log_in(db, count) || !query(db, sql, count)) return 503;
    if (!adds) return query(db, "COMMIT", count) ? 200 : 503;
    sprintf(sql, "UPDATE likes SET count = %ld; COMMIT", *count += amount);
    return query(db, sql, count) ? 200 : 500;
}

static void *serve(void *argument) {
    int client = (long)argument, db = socket(AF_INET, SOCK_STREAM, 0);
    FILE *lines = fdopen(client, "r");
    char request[256] = "", line[256] = "";
    fgets(request, sizeof request, lines);
    while (fgets(line, sizeof line, lines) && line[0] != '\r') {}
    if (line[0] == '\r') {
        long count = 0;
        int status = handle(db, request, &count), len = sprintf(line, "%ld", count);
        dprintf(client, "HTTP/1.0 %d \r\nContent-Length: %d\r\n\r\n%s", status, len, line);
    }
    close(db);
    fclose(lines);
    return NULL;
}

int main(void) {
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_port = htons(8080)};
    int server = socket(AF_INET, SOCK_STREAM, 0);
    signal(SIGPIPE, SIG_IGN);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(server, (struct sockaddr *)&own, sizeof own) || listen(server, 128)) return 1;
    for (;;) {
        pthread_t thread;
        long client = accept(server, NULL, NULL);
        if (client >= 0 && !pthread_create(&thread, NULL, serve, (void *)client)) {
            pthread_detach(thread);
        }
    }
}
