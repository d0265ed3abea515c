/*
 * Makes Lua hash every byte of a string, as the Lua in Redis does. lua.h includes this file as LUA_USER_H.
 *
 * Lua 5.1 samples at most 32 bytes, so long strings that differ only elsewhere share one chain of the string table,
 * and creating n of them takes quadratic time. luaS_newlstr computes its stride, `step`, on line 78 of lstring.c and
 * uses it on line 80. These macros replace that use with 1. If the source changes, it no longer compiles.
 */

#ifdef lstring_c
#define step STEP_ON(__LINE__)
#define STEP_ON(line) STEP_ON_LINE(line)
#define STEP_ON_LINE(line) STEP_ON_LINE_##line
#define STEP_ON_LINE_78 unused_step
#define STEP_ON_LINE_80 1
#endif
