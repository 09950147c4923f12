package statesync

import "context"

// RPCConfigFingerprint is RPCPing.
const RPCConfigFingerprint = RPCPing

// ConfigHashFor returns ConfigHash.
func (f *Syncer) ConfigHashFor(string) string { return f.ConfigHash() }

// NodesWithoutServiceAsWritten returns nil.
func (f *Syncer) NodesWithoutServiceAsWritten(context.Context) []string { return nil }
