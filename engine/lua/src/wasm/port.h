/*
 * Conversions for the patches in compile.mjs. Out-of-range conversions are undefined in C, but scripts rely on the
 * x86-64 results, as in string.format('%x', -1).
 */

#include <limits.h>

static inline int to_int(double number) {
  return number >= -0x1p31 && number < 0x1p31 ? (int)number : INT_MIN;
}

static inline long long to_signed(double number) {
  return number >= -0x1p63 && number < 0x1p63 ? (long long)number : LLONG_MIN;
}

static inline unsigned long long to_unsigned(double number) {
  return number >= 0x1p63 ? to_signed(number - 0x1p63) ^ LLONG_MIN : to_signed(number);
}
