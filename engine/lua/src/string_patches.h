/* Changes how Lua hashes and compares strings. lua.h includes this file as LUA_USER_H. */

/*
 * Hash every byte of a string, as the Lua in Redis does.
 *
 * Lua 5.1 samples at most 32 bytes, so long strings that differ only elsewhere share one chain of the string table,
 * and creating n of them takes quadratic time. luaS_newlstr computes its stride, `step`, on line 78 of lstring.c and
 * uses it on line 80. These macros replace it with 1, or skip the loop for a string that hash_words has hashed. If the
 * lines in lstring.c move, the build fails.
 */

#ifdef lstring_c

/* The hash determines the order of `pairs`, so short strings, which are likely table keys, keep Redis's hash. */
#define MAX_BYTEWISE_LEN 256

static unsigned long long mix_word(unsigned long long hash, const char *bytes) {
  unsigned long long word;
  memcpy(&word, bytes, sizeof word);
  hash = (hash ^ word) * 0x9e3779b97f4a7c15ULL;
  return hash ^ hash >> 32;
}

/* Hashes a string of at least 8 bytes, 8 at a time. The last word may overlap the one before it. */
static unsigned int hash_words(const char *bytes, size_t len) {
  unsigned long long hash = len;
  size_t at;
  for (at = 0; at + 8 < len; at += 8)
    hash = mix_word(hash, bytes + at);
  /* Lua uses the low bits, which the last bytes reach only after one more round. */
  return (unsigned int)mix_word(mix_word(hash, bytes + len - 8), bytes);
}

#define step STEP_ON(__LINE__)
#define STEP_ON(line) STEP_ON_LINE(line)
#define STEP_ON_LINE(line) STEP_ON_LINE_##line
#define STEP_ON_LINE_78 stride = l <= MAX_BYTEWISE_LEN ? 1 : (h = hash_words(str, l), l + 1), unused_step
#define STEP_ON_LINE_80 stride
#endif

/*
 * Compare strings with memcmp, which gives the order of the C locale.
 *
 * l_strcmp calls strcoll and strlen once for each NUL. On binary strings that is far slower than the time limit assumes
 * (see hook_instructions in limits.rs). The macro turns its first `int temp = strcoll(l, r);` into a comparison of the
 * whole strings, whose lengths are `ll` and `lr`, and returns the result.
 */

#ifdef lvm_c

static int compare_bytes(const char *left, size_t left_len, const char *right, size_t right_len) {
  int order = memcmp(left, right, left_len < right_len ? left_len : right_len);
  return order != 0 ? order : (left_len > right_len) - (left_len < right_len);
}

#define strcoll(l, r) compare_bytes(l, ll, r, lr); return temp
#endif
