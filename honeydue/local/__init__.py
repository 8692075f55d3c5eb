"""What runs on this machine: processes, installed tools, files, waits and durations."""
