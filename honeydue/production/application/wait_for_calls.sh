# Waits until each HOST:PORT takes connections, for at most TIMEOUT seconds in all.
end=$(($(date +%s) + TIMEOUT))
for callee; do
  passed=0
  while [ $passed -lt 12 ]; do # Each node learns of a new pod by itself.
    if timeout 2 nc "${callee%:*}" "${callee#*:}" -e true 2> /dev/null; then
      passed=$((passed + 1))
    elif [ "$(date +%s)" -lt $end ]; then
      passed=0
      sleep 0.2
    else
      echo "${callee%:*} takes no connection. This pod starts all the same."
      break
    fi
  done
done
