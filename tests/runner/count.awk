# Reads the log of one step of `tests/all`, and prints how many tests passed, failed and were skipped.
# Takes the step's exit status as the variable `status`. A step that reports no tests counts as one.

/^test result:/ {
  has_results = 1
  passed += $4
  failed += $6
  # Rust's harness has no such field: its skipped tests are among those that passed.
  if ($9 ~ /^skipped/) passed += $8
}

# The summary of `node --test`.
/^# pass [0-9]+$/ {
  has_results = 1
  passed += $3
}
/^# fail [0-9]+$/ { failed += $3 }

# A test may report several reasons. Those of Rust are told apart by their paths, others by the whole line.
/^SKIPPED / {
  name = $2 ~ /::.*:$/ ? $2 : $0
  if (!seen[name]++) skipped++
}

END {
  passed = has_results ? passed - skipped : status == 0
  if (passed < 0) passed = 0
  if (status != 0 && failed == 0) failed = 1
  print passed, failed + 0, skipped + 0
}
