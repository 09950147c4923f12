// Package compat provides version 1 of the admin interfaces, for good: the control socket's /v1/, /api/weir/1 and the output of
// --json. It derives them from version 2, so it has no logic of its own, and it does not grow with new operations. Only the
// three entry points use it: package control, package api and the command line.
//
//	names.go      the old names of fields and error codes
//	documents.go  the documents that differ in more than names
//	socket.go     the routes of the control socket, for the server and for a client of an older weir
//	api.go        the routes of /api/weir/1; apihandlers.go adapts some, and apierrors.go has their errors
//	output.go     --json
package compat
