package nft

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// KeyType describes the keys of a set.
type KeyType struct {
	id  int // tells the nft program how to print a key
	len int
}

// The types of keys.
var (
	Integer = KeyType{id: 4, len: 4} // in the byte order of the machine
	IPv4    = KeyType{id: 7, len: 4}
	IPv6    = KeyType{id: 8, len: 16}
	MAC     = KeyType{id: 9, len: 6}
	Port    = KeyType{id: 13, len: 2}
)

// Concat returns the type of a key with several parts. Each is padded to a multiple of four bytes.
func Concat(parts ...KeyType) (t KeyType) {
	const bitsPerID = 6
	for _, p := range parts {
		t.id = t.id<<bitsPerID | p.id
		t.len += padded(p.len)
	}
	return t
}

func padded(length int) int { return (length + 3) &^ 3 }

// Set describes a named set.
type Set struct {
	Name      string
	Key       KeyType
	Expires   bool // its elements have a timeout
	IsDynamic bool // rules add elements
	MaxLen    int  // 0 means no limit
}

// AddSet adds a set, unless it exists.
func (b *Batch) AddSet(s Set) {
	flags := 0
	if s.Expires {
		flags |= unix.NFT_SET_TIMEOUT
	}
	if s.IsDynamic {
		flags |= unix.NFT_SET_EVAL
	}
	b.addSet(s, flags)
}

func (b *Batch) addSet(s Set, flags int, more ...[]byte) {
	b.lastSetID++
	if s.MaxLen > 0 {
		more = append(more, nested(unix.NFTA_SET_DESC, number(unix.NFTA_SET_DESC_SIZE, s.MaxLen)))
	}
	b.add(unix.NFT_MSG_NEWSET, text(unix.NFTA_SET_NAME, s.Name), number(unix.NFTA_SET_ID, b.lastSetID), number(unix.NFTA_SET_FLAGS, flags),
		number(unix.NFTA_SET_KEY_TYPE, s.Key.id), number(unix.NFTA_SET_KEY_LEN, s.Key.len), slices.Concat(more...))
}

// AddElements adds keys to a set. timeout is 0 unless the set expires. It does not change an element that exists.
func (b *Batch) AddElements(set string, timeout time.Duration, keys ...[]byte) {
	var expiry []byte
	if timeout > 0 {
		expiry = milliseconds(unix.NFTA_SET_ELEM_TIMEOUT, timeout)
	}
	b.addElements(unix.NFT_MSG_NEWSETELEM, text(unix.NFTA_SET_ELEM_LIST_SET, set), elements(keys, expiry))
}

// AddPriorityMap adds a map from keys to priorities, unless it exists.
func (b *Batch) AddPriorityMap(name string, key KeyType) {
	const classID, dataByteOrderTag, hostByteOrder = 23, 1, 1 // only the nft program reads these
	byteOrder := attr(unix.NFTA_SET_USERDATA, binary.NativeEndian.AppendUint32([]byte{dataByteOrderTag, 4}, hostByteOrder))
	b.addSet(Set{Name: name, Key: key}, unix.NFT_SET_MAP, number(unix.NFTA_SET_DATA_TYPE, classID), number(unix.NFTA_SET_DATA_LEN, 4), byteOrder)
}

// AddPriorities adds keys with one priority to a map.
func (b *Batch) AddPriorities(name string, priority uint32, keys ...[]byte) {
	value := data(unix.NFTA_SET_ELEM_DATA, binary.NativeEndian.AppendUint32(nil, priority))
	b.addElements(unix.NFT_MSG_NEWSETELEM, text(unix.NFTA_SET_ELEM_LIST_SET, name), elements(keys, value))
}

// RemoveElements removes keys from a set, whether or not it has them.
func (b *Batch) RemoveElements(set string, keys ...[]byte) {
	b.AddElements(set, 0, keys...) // deleting an element that does not exist is an error
	b.addElements(unix.NFT_MSG_DELSETELEM, text(unix.NFTA_SET_ELEM_LIST_SET, set), elements(keys, nil))
}

// RenewElements adds keys to a set, or extends their life.
func (b *Batch) RenewElements(set string, timeout time.Duration, keys ...[]byte) {
	b.RemoveElements(set, keys...)
	b.AddElements(set, timeout, keys...)
}

// ClearSet removes all elements of a set.
func (b *Batch) ClearSet(set string) {
	b.add(unix.NFT_MSG_DELSETELEM, text(unix.NFTA_SET_ELEM_LIST_SET, set))
}

// elementsPerMessage keeps a list below the 64 kB of a netlink attribute.
const elementsPerMessage = 512

func (b *Batch) addElements(kind int, set []byte, list [][]byte) {
	for chunk := range slices.Chunk(list, elementsPerMessage) {
		b.add(kind, set, nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, chunk...))
	}
}

func elements(keys [][]byte, more []byte) (list [][]byte) {
	for _, key := range keys {
		list = append(list, element(key, more))
	}
	return list
}

func element(key, more []byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, data(unix.NFTA_SET_ELEM_KEY, key), more)
}

func milliseconds(kind int, d time.Duration) []byte {
	return attr(kind, nl.BEUint64Attr(uint64(max(1, d.Milliseconds()))))
}

// Contains reports whether a set has an element.
func (t Table) Contains(set string, key []byte) (bool, error) {
	_, err := t.getElement(set, key)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// LastsFor reports whether a set has an element that expires in about a time, or later.
func (t Table) LastsFor(set string, key []byte, d time.Duration) bool {
	const slack = time.Second
	attrs, _ := t.getElement(set, key) // on error, nothing is left
	left := uint64Of(FindAttr(attrs, unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM, unix.NFTA_SET_ELEM_EXPIRATION))
	return left > 0 && time.Duration(left)*time.Millisecond >= d-slack
}

func (t Table) getElement(set string, key []byte) ([]byte, error) {
	list := nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, element(key, nil))
	return t.Conn.query(t.message(unix.NFT_MSG_GETSETELEM, 0, text(unix.NFTA_SET_ELEM_LIST_SET, set), list))
}

// The kernel numbers the sets that belong to one rule. A transaction refers to them by their ID.
const anonymousSet = "__set%d"

func (b *Batch) addAnonymousSet(key KeyType, flags int, list [][]byte, more ...[]byte) (lookupAttrs []byte) {
	b.addSet(Set{Name: anonymousSet, Key: key, MaxLen: len(list)}, flags|unix.NFT_SET_ANONYMOUS|unix.NFT_SET_CONSTANT, more...)
	set := slices.Concat(text(unix.NFTA_SET_ELEM_LIST_SET, anonymousSet), number(unix.NFTA_SET_ELEM_LIST_SET_ID, b.lastSetID))
	b.addElements(unix.NFT_MSG_NEWSETELEM, set, list)
	return slices.Concat(text(unix.NFTA_LOOKUP_SET, anonymousSet), number(unix.NFTA_LOOKUP_SET_ID, b.lastSetID))
}

// IsOneOf matches if the register has one of the keys. The result may be used in only one rule.
func (b *Batch) IsOneOf(key KeyType, keys [][]byte) Expr {
	return expression("lookup", b.addAnonymousSet(key, 0, elements(keys, nil)), number(unix.NFTA_LOOKUP_SREG, register))
}

// GotoByIndex continues in the chain whose index is in the register, unless its name is empty. The result may be used in only one rule.
func (b *Batch) GotoByIndex(chains []string) Expr {
	var list [][]byte
	for i, chain := range chains {
		if chain != "" {
			target := nested(unix.NFTA_SET_ELEM_DATA, verdictData(unix.NFT_GOTO, chain))
			list = append(list, element(binary.NativeEndian.AppendUint32(nil, uint32(i)), target))
		}
	}
	const keyByteOrderTag, hostByteOrder = 0, 1 // of libnftnl's user data, which only the nft program reads
	byteOrder := attr(unix.NFTA_SET_USERDATA, binary.NativeEndian.AppendUint32([]byte{keyByteOrderTag, 4}, hostByteOrder))
	dataType := attr(unix.NFTA_SET_DATA_TYPE, nl.BEUint32Attr(unix.NFT_DATA_VERDICT))
	set := b.addAnonymousSet(Integer, unix.NFT_SET_MAP, list, dataType, byteOrder)
	return expression("lookup", set, number(unix.NFTA_LOOKUP_SREG, register), number(unix.NFTA_LOOKUP_DREG, unix.NFT_REG_VERDICT))
}
