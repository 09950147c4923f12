// Package route selects the virtual server by host name and the location by path, and runs the directives of nginx's
// rewrite module (rewrite, return, set, if, break). It also resolves error_page.
//
// The lookup tables are generic over their payload, the compiled server or location, which this package never inspects.
// They are built when the configuration is compiled and are then safe for concurrent reads. The package does no I/O,
// except for the file tests of `if`.
package route
