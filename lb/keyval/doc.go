// Package keyval keeps pairs of keys and values that are changed while weir runs. A variable of keyval looks them up.
//
//	store.go     the pairs, and how a key finds one
//	zone.go      a keyval_zone of a configuration, with its changes
//	set.go       the stores of all zones, which outlive configurations
//	file.go      the file of state=
//	replica.go   changes for the other process during an upgrade
//	variable.go  the variable
package keyval
