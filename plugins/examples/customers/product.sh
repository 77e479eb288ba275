#!/usr/bin/env bash
# What the backend of a product does for its customers, with the host in config.toml:
#
#   export STORE_KEY=$(openssl rand -hex 32) GUESTHAND_TOKEN=$(openssl rand -hex 32)
#   guesthand run &
#   API_KEY=first ./product.sh publish acme ./acme    # the customer has uploaded a folder
#   ./product.sh event acme "order 1 is paid"
#   API_KEY=second ./product.sh rotate acme
#   ./product.sh runs acme
#   ./product.sh leave acme
#
# Each command with --host is a call of the API in docs/reference/api.md, which a real backend would make itself.
set -euo pipefail

host=${HOST_URL:-http://127.0.0.1:7070}
action=${1:?name publish, event, rotate, runs or leave}
customer=${2:?name the customer}
job=hook-$customer

case $action in
publish)
	upload=${3:?name the folder with handler.js and handler.toml}
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	if [ -L "$upload/handler.toml" ]; then # it could lead to a file of this machine
		echo "handler.toml must not be a link" >&2
		exit 1
	fi
	guesthand build --root "$upload" "$upload/handler.js" -o "$work/$job.wasm"
	guesthand deploy --host "$host" "$work/$job.wasm" --sidecar "$upload/handler.toml" \
		--plan basic --customer "$customer" --secret API_KEY --label ""
	;;
event) guesthand send --host "$host" events "$job" --payload "${3:?name the event}" --wait ;;
rotate) guesthand secrets --host "$host" "$job" --secret API_KEY ;;
runs) guesthand runs --host "$host" --job "$job" ;;
leave) guesthand remove --host "$host" "$job" ;;
*)
	echo "unknown action $action; name publish, event, rotate, runs or leave" >&2
	exit 2
	;;
esac
