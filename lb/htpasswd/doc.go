// Package htpasswd verifies passwords against htpasswd files. It supports every hash format that nginx supports on
// Linux.
package htpasswd
