# Runs on a host of `wallaby cluster up`, followed by a call of one of these functions. $folder is the node's.
umask 077
case $folder in /*) ;; *) folder=$HOME/$folder ;; esac

# A login may print other lines.
say() { echo "wallaby-$1 $2"; }
fail() { echo "$*" >&2; exit 1; }

is_running() {
  pid=$(cat "$folder/pid" 2>/dev/null) && grep -qaF -- "$folder/cluster.toml" "/proc/$pid/cmdline" 2>/dev/null
}

# PYTHON BINARY
probe() {
  say system "$(uname -sm)"
  say uid "$(id -u)"
  say address "$(echo "$SSH_CONNECTION" | cut -d' ' -f3)"
  say interfaces "$(grep -B1 '/32 host' /proc/net/fib_trie 2>/dev/null | sed -n 's/.*-- //p' | tr '\n' ' ')"
  say python "$("$1" -c 'import sys; print(sys.executable)' </dev/null 2>/dev/null)"
  mkdir -p "$folder" || fail "choose another folder with --remote-dir"
  say folder "$folder"
  if [ -x "$folder/$2" ]; then say binary yes; fi
  if [ -e "$folder/started" ]; then say started yes; fi
  if is_running; then say running yes; fi
}

# BINARY SECRET CONFIGURATION MARKER FLAG…
start() {
  cd "$folder" || exit
  binary=$1 marker=$4
  if [ ! -x "$binary" ]; then
    chmod 700 upload || exit
    why=$(./upload --version 2>&1) || fail "cannot run this build: $(echo "$why" | head -n 1)
If its glibc is older than this machine's, install the release's manylinux wheel here, and repeat the command."
    rm -f wallaby-*
    sync upload && mv upload "$binary" || exit
  fi
  ln -sf "$binary" wallaby
  printf '%s' "$2" >cluster.secret && printf '%s' "$3" >cluster.toml || exit
  shift 4
  if [ -f node.log ]; then mv node.log node.log.1; fi
  : >node.log
  umask 022
  setsid "$folder/$binary" node --config "$folder/cluster.toml" "$@" </dev/null >>node.log 2>&1 &
  echo $! >pid
  for _ in $(seq 300); do
    sleep 0.2
    if grep -qF "$marker" node.log; then : >started; return; fi
    kill -0 $! 2>/dev/null || fail "the node has exited: $(tail -n 5 node.log | sed 's/^wallaby: //')
With cluster up, the port is --port, and any other --KEY VALUE is --set KEY=VALUE."
  done
  : >started
  fail "the node runs, but has found no quorum in a minute; is its port open for TCP and UDP?
$(tail -n 3 node.log)"
}

# A node limits its own handover.
stop() {
  if is_running; then kill "$pid"; fi
  while is_running; do sleep 0.2; done
}
