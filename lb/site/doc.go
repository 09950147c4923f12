// Package site holds the compiled form of one configuration generation: its listen addresses, their virtual servers and
// the servers' locations. Package lb builds these structures, which are then immutable.
package site
