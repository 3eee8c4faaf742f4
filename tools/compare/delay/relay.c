// relay MICROS FROM TO [FROM TO ...]: relays TCP from each loopback port FROM to its TO, and delays all bytes by MICROS
// in each direction. It is in C because the timers of Node.js count whole milliseconds.
//
// All chunks have the same delay, so one queue holds them in the order of their departure. Writes block: a receiver
// that stops reading stalls all connections.
#define _GNU_SOURCE
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { MAX_SOCKETS = 4096, MAX_EVENTS = 256, SECOND = 1000000000 };

// A chunk without bytes is the end of its stream.
struct chunk { struct chunk *next; long long due; int to, length; char bytes[]; };

static struct { int target_port, peer, has_ended; } sockets[MAX_SOCKETS];
static struct chunk *first, *last;
static int epoll;
static const int on = 1;

static void check(int ok, const char *what) {
  if (ok) return;
  perror(what);
  exit(1);
}

static long long now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (long long)time.tv_sec * SECOND + time.tv_nsec;
}

static struct sockaddr_in loopback(int port) {
  return (struct sockaddr_in){AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
}

static void watch(int fd, int target_port, int peer) {
  check(fd >= 0 && fd < MAX_SOCKETS, "too many connections");
  sockets[fd].target_port = target_port;
  sockets[fd].peer = peer;
  sockets[fd].has_ended = 0;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {.fd = fd}});
}

static void listen_on(int port, int target_port) {
  int fd = socket(AF_INET, SOCK_STREAM, 0);
  struct sockaddr_in address = loopback(port);
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  check(bind(fd, &address, sizeof address) == 0 && listen(fd, SOMAXCONN) == 0, "listen");
  watch(fd, target_port, -1);
}

static void accept_on(int listener) {
  int client = accept(listener, NULL, NULL), server = socket(AF_INET, SOCK_STREAM, 0);
  struct sockaddr_in address = loopback(sockets[listener].target_port);
  if (client >= 0 && connect(server, &address, sizeof address) == 0) {
    watch(client, 0, server);
    watch(server, 0, client);
  } else {
    close(client);
    close(server);
  }
}

static void receive(int fd, long long due) {
  static char bytes[1 << 18];
  int length = read(fd, bytes, sizeof bytes);
  if (length <= 0) {
    length = 0;
    epoll_ctl(epoll, EPOLL_CTL_DEL, fd, NULL);
  }
  struct chunk *chunk = malloc(sizeof *chunk + length);
  check(chunk != NULL, "malloc");
  *chunk = (struct chunk){NULL, due, sockets[fd].peer, length};
  memcpy(chunk->bytes, bytes, length);
  *(first ? &last->next : &first) = chunk;
  last = chunk;
}

static void deliver_first(void) {
  struct chunk *chunk = first;
  int to = chunk->to, from = sockets[to].peer;
  if (chunk->length > 0) send(to, chunk->bytes, chunk->length, MSG_NOSIGNAL);
  else if (sockets[from].has_ended) {
    close(from);
    close(to);
  } else {
    sockets[to].has_ended = 1;
    shutdown(to, SHUT_WR);
  }
  first = chunk->next;
  free(chunk);
}

int main(int count, char **args) {
  long long delay = atoll(args[1]) * 1000;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  prctl(PR_SET_TIMERSLACK, 1000);
  epoll = epoll_create1(0);
  for (int i = 2; i + 1 < count; i += 2) listen_on(atoi(args[i]), atoi(args[i + 1]));
  fputs("relay listens\n", stderr);
  for (;;) {
    long long left = first ? first->due - now() : SECOND;
    if (left > 0) ppoll(&(struct pollfd){epoll, POLLIN}, 1, &(struct timespec){left / SECOND, left % SECOND}, NULL);
    struct epoll_event events[MAX_EVENTS];
    int ready = epoll_wait(epoll, events, MAX_EVENTS, 0);
    long long time = now();
    for (int i = 0; i < ready; i++) {
      int fd = events[i].data.fd;
      if (sockets[fd].target_port) accept_on(fd);
      else receive(fd, time + delay);
    }
    while (first && first->due <= time) deliver_first();
  }
}
