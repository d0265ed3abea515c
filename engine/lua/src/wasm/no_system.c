/*
 * Replaces the parts of libc that would import WASI functions or add a second allocator. Only code that the sandbox
 * cannot reach refers to them: print, dofile, loadfile and luaL_newstate.
 */

#include <stdio.h>
#include <stdlib.h>

#define UNREACHABLE { __builtin_trap(); }

FILE *const stdin = NULL;
FILE *const stdout = NULL;
FILE *const stderr = NULL;

FILE *fopen(const char *path, const char *mode) UNREACHABLE
FILE *freopen(const char *path, const char *mode, FILE *file) UNREACHABLE
int fclose(FILE *file) UNREACHABLE
int fputs(const char *text, FILE *file) UNREACHABLE
void *realloc(void *block, size_t size) UNREACHABLE
void free(void *block) UNREACHABLE
void exit(int status) UNREACHABLE

/* libc's internal symbol for stderr. libc writes to it only when formatting a long double. */
char __stderr_FILE;
