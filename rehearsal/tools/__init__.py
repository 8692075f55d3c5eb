"""The programs that a rehearsal runs: from their makers, else conda-forge or Debian, else built."""
