package errorlog

import (
	"net/netip"
	"slices"
)

// SetDebugClients selects the clients for which ForClient logs every level. Call it before l is used.
func (l *Logger) SetDebugClients(isSelected func(netip.Addr) bool) {
	debug := &Logger{mostVerboseOutputLevel: Debug, outputs: slices.Clone(l.outputs), pid: l.pid, stderr: l.stderr}
	for i := range debug.outputs {
		debug.outputs[i].level = Debug
	}
	l.forClient = func(client netip.AddrPort) *Logger {
		if isSelected(client.Addr()) {
			return debug
		}
		return l
	}
}

// ForClient returns the Logger for a connection from an address, which is invalid for a unix socket. It has the outputs of l, and
// must not be closed.
func (l *Logger) ForClient(client netip.AddrPort) *Logger {
	if l == nil || l.forClient == nil {
		return l
	}
	return l.forClient(client)
}
