package nft

import (
	"slices"

	"golang.org/x/sys/unix"
)

// AddCounter adds a named counter, unless it exists.
func (b *Batch) AddCounter(name string) {
	b.add(unix.NFT_MSG_NEWOBJ, text(unix.NFTA_OBJ_NAME, name), number(unix.NFTA_OBJ_TYPE, unix.NFT_OBJECT_COUNTER), nested(unix.NFTA_OBJ_DATA))
}

// Count adds the packet to a named counter.
func Count(name string) Expr {
	return expression("objref", number(unix.NFTA_OBJREF_IMM_TYPE, unix.NFT_OBJECT_COUNTER), text(unix.NFTA_OBJREF_IMM_NAME, name))
}

// CountedBytes returns the size of the packets of a named counter.
func (t Table) CountedBytes(name string) (uint64, error) {
	object := slices.Concat(text(unix.NFTA_OBJ_NAME, name), number(unix.NFTA_OBJ_TYPE, unix.NFT_OBJECT_COUNTER))
	attrs, err := t.Conn.query(t.message(unix.NFT_MSG_GETOBJ, 0, object))
	return uint64Of(FindAttr(attrs, unix.NFTA_OBJ_DATA, unix.NFTA_COUNTER_BYTES)), err
}
