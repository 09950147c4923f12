// Package roll waits for drained upstream servers, and restarts a whole pool, for "weir upstream drain" and "weir upstream roll".
//
// A roll runs in the caller's process. It polls the upstream's usage, and moves each server through the phases of job.go. All that it
// stores in the cluster is the admin state of the servers in progress, whose reason names the roll and the former state (marker.go).
// Every write is conditional on the document from which it was decided, so two rolls cannot take the same server, or the last two. The
// polls tell the nodes that the roll is alive; another roll takes over its servers only when they have ceased (rival.go).
package roll
