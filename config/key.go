package config

import "strings"

// UpstreamKey identifies an upstream outside its own block: in replicated state, server IDs, health reports and control
// socket paths.
type UpstreamKey string

// KeyOf returns the key of an upstream. An http upstream's key is its name. A stream upstream may have the same name,
// so its key gets the prefix "stream/"; an http proxy_pass cannot name an upstream that contains a slash.
func KeyOf(block Context, name string) UpstreamKey {
	if block == InStream {
		return UpstreamKey("stream/" + name)
	}
	return UpstreamKey(name)
}

// Split returns the upstream's block, "http" or "stream", and its name in that block.
func (k UpstreamKey) Split() (block, name string) {
	if name, is := strings.CutPrefix(string(k), string(KeyOf(InStream, ""))); is {
		return "stream", name
	}
	return "http", string(k)
}

// Key returns the key of the upstream.
func (u *Upstream) Key() UpstreamKey {
	if u.Stream {
		return KeyOf(InStream, u.Name)
	}
	return KeyOf(InHTTP, u.Name)
}
