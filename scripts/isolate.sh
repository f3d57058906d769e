#!/bin/sh
# isolate.sh COMMAND...: runs a test with its own mounts and its own loopback network, where namespaces can be created (as root).
#
# Tests that run side by side then cannot take each other's ports, and a mount namespace that one test creates cannot keep the file
# system of another alive after its unmount.
if unshare --mount --net true 2>/dev/null; then
    export ASHLAR_ISOLATED=1
    exec unshare --mount --net sh -c 'ip link set lo up && exec "$@"' isolate "$@"
fi
exec "$@"
