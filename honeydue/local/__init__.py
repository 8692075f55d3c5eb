"""What runs on this machine: processes, threads, installed tools, files, waits and durations."""
