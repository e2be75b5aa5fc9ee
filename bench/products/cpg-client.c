/*
 * Connects the benchmark to a corosync closed process group (CPG) through standard input and output.
 *
 * Each input line is sent to the group as one message. With the argument "packed", all lines that are available are sent as one message.
 * Every line received from the group is printed, as is "Node/1 INUSE" when node 1 joins and "Node/1" when it leaves.
 */
#define _GNU_SOURCE
#include <corosync/cpg.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static cpg_handle_t handle;

static void deliver(cpg_handle_t from, const struct cpg_name *group, uint32_t node, uint32_t pid, void *message, size_t length) {
  printf("%.*s\n", (int)length, (const char *)message);
}

static void change(cpg_handle_t from, const struct cpg_name *group, const struct cpg_address *members, size_t count,
                   const struct cpg_address *left, size_t left_count, const struct cpg_address *joined, size_t joined_count) {
  for (size_t at = 0; at < left_count; at += 1) printf("Node/%u\n", left[at].nodeid - 1);
  for (size_t at = 0; at < count; at += 1) printf("Node/%u INUSE\n", members[at].nodeid - 1);
}

static void check(const char *call, cs_error_t error) {
  if (error == CS_OK || error == CS_ERR_TRY_AGAIN) return;
  fprintf(stderr, "%s: error %d\n", call, (int)error);
  exit(1);
}

/* Sends a message to the group. While corosync's queue is full, retries and dispatches incoming messages so that the queue can drain. */
static void publish(char *line, size_t length) {
  struct iovec part = {.iov_base = line, .iov_len = length};
  cs_error_t error;
  while ((error = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1)) == CS_ERR_TRY_AGAIN) {
    check("cpg_dispatch", cpg_dispatch(handle, CS_DISPATCH_ALL));
    fflush(stdout);
    usleep(100);
  }
  check("cpg_mcast_joined", error);
}

int main(int argc, char **argv) {
  int is_packed = argc > 1 && strcmp(argv[1], "packed") == 0;
  static char input[1 << 16];
  size_t filled = 0;
  int descriptor;
  cpg_callbacks_t callbacks = {.cpg_deliver_fn = deliver, .cpg_confchg_fn = change};
  struct cpg_name group = {.length = 5, .value = "bench"};
  /* Retry until the corosync daemon has started. */
  while (cpg_initialize(&handle, &callbacks) != CS_OK) usleep(20000);
  while (cpg_join(handle, &group) != CS_OK) usleep(20000);
  check("cpg_fd_get", cpg_fd_get(handle, &descriptor));
  struct pollfd waiting[] = {{.fd = 0, .events = POLLIN}, {.fd = descriptor, .events = POLLIN}};
  while (poll(waiting, 2, -1) >= 0) {
    if (waiting[1].revents != 0) check("cpg_dispatch", cpg_dispatch(handle, CS_DISPATCH_ALL));
    if (waiting[0].revents != 0) {
      ssize_t count = read(0, input + filled, sizeof input - filled);
      if (count <= 0) return 0;
      filled += (size_t)count;
      char *begin = input, *end;
      for (; (end = (is_packed ? memrchr : memchr)(begin, '\n', filled - (size_t)(begin - input))) != NULL; begin = end + 1)
        publish(begin, (size_t)(end - begin));
      filled -= (size_t)(begin - input);
      memmove(input, begin, filled);
    }
    fflush(stdout);
  }
  return 1;
}
