package nodetest

import "os"

// AddNeighbor starts another backend on the machine of b, with the next port and a HostName of its own. Unlike machines, ports do not
// run out.
func (b *Backend) AddNeighbor(name string) *Backend {
	return b.cluster.launch(&Backend{Machine: b.Machine, Name: name, hostName: name + ".backend.test", port: b.port + 1})
}

// Discard frees the memory and the data directory of a node that has stopped for good. Its log stays.
func (n *Node) Discard() {
	n.cluster.T.Helper()
	if n.IsRunning() {
		n.cluster.T.Fatalf("%s is still running", n)
	}
	n.current.Store(nil)
	n.cluster.Must(os.RemoveAll(n.Disk.Dir))
}
