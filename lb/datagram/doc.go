// Package datagram proxies UDP datagrams between clients and upstream servers, receiving and responding through the
// listening socket. The caller selects the servers.
//
// A client's datagrams belong to one [Flow] until it ends or times out. Each flow has its own socket connected to its
// server, so the server can distinguish clients by source address.
//
// One goroutine serves a listening socket and all its flows, so flows need no locks and no stacks. It polls all their
// sockets together, receives up to 32 datagrams per system call, and sends as many per call if they leave through the
// same socket, as all responses do.
//
// The number of flows is limited. A new flow evicts the one idle the longest, preferring flows whose client sent only
// one datagram. Under overload, datagrams from new clients wait in a bounded queue, so a flood from many addresses
// delays new flows but not existing ones.
package datagram
