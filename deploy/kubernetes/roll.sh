#!/usr/bin/env bash
# Restarts the pods that `kubectl apply` has outdated, and ends when all are new and ready.
# See docs/deployment.md "Kubernetes". Arguments, such as `-n prod`, go to kubectl.
#
# A running pod is stopped only while all others are ready. It is safe to interrupt this and run it again.
set -euo pipefail
options=("$@")
k() { kubectl ${options[@]+"${options[@]}"} "$@"; }

of_set='{.metadata.generation} {.spec.replicas} {.status.observedGeneration} {.status.updateRevision}'
of_pods='{range .items[*]}{.metadata.name} {.metadata.labels.controller-revision-hash} '
of_pods+='{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp} '
of_pods+='{.status.containerStatuses[?(@.name=="kvnode")].state.running.startedAt}{"\n"}{end}'
told=""

while :; do
    statefulset=$(k get statefulset kvnode -o "jsonpath=$of_set")
    read -r generation replicas observed revision <<< "$statefulset"
    pods=$(k get pods -l app.kubernetes.io/name=kvnode -o "jsonpath=$of_pods")
    ready=0 unready="" next="" next_is_ready=1 stopped="" stuck=""
    while read -r pod hash state running; do
        if [ "$state" = True ]; then ready=$((ready + 1)); else unready+=" $pod"; fi
        if [ -n "$pod" ] && [ "$hash" != "$revision" ] && [ "$state" != True ]; then
            if [ -z "$running" ]; then stopped=$pod; else stuck+=" $pod"; fi
        fi
        # One that is down already goes first.
        if [ -n "$pod" ] && [ "$hash" != "$revision" ] && [ "$next_is_ready" = 1 ]; then
            next=$pod
            [ "$state" = True ] || next_is_ready=0
        fi
    done <<< "$pods"

    why="$ready of $replicas pods are ready${unready:+; not$unready}"
    if [ "$generation" != "$observed" ]; then
        why="the controller has not seen the change yet"
    elif [ -n "$stopped" ]; then
        # It serves nothing, so replacing it costs no quorum.
        k delete pod "$stopped"
        continue
    elif [ -z "$next" ]; then
        [ "$ready" -lt "$replicas" ] || { echo "all $replicas pods are new and ready"; exit 0; }
    elif [ $((ready + 1 - next_is_ready)) -ge "$replicas" ]; then
        if [ "$next_is_ready" = 0 ] || why=$(k exec "$next" -- kvctl node can-stop "$next" 2>&1); then
            k delete pod "$next"
            continue
        fi
    elif [ -n "$stuck" ]; then
        why+=". If they cannot recover: kubectl ${*:+$* }delete pod$stuck"
    fi
    [ "$why" = "$told" ] || echo "waiting: $why"
    told=$why
    sleep 1
done
