package nft

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Expr is one or more steps of a rule. They pass their values in one register.
type Expr []byte

const register = unix.NFT_REG_1

// Constants of linux/netfilter*.h that package unix lacks.
const (
	nfDrop   = 0
	nfAccept = 1

	nftaSocketKey     = 1
	nftaSocketDreg    = 2
	nftaTProxyFamily  = 1
	nftaTProxyRegPort = 3

	nftSocketTransparent = 0
)

func expression(name string, attrs ...[]byte) Expr {
	return nested(unix.NFTA_LIST_ELEM, text(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, attrs...))
}

// Field is a part of a packet.
type Field struct{ base, offset, len int }

// EthernetDest is the MAC address to which a frame was sent.
var EthernetDest = Field{base: unix.NFT_PAYLOAD_LL_HEADER, len: 6}

// NetworkField returns a field of the IP or ARP header.
func NetworkField(offset, length int) Field {
	return Field{base: unix.NFT_PAYLOAD_NETWORK_HEADER, offset: offset, len: length}
}

// TransportField returns a field of the transport header, or of the data that follows it.
func TransportField(offset, length int) Field {
	return Field{base: unix.NFT_PAYLOAD_TRANSPORT_HEADER, offset: offset, len: length}
}

func (f Field) payload(attrs ...[]byte) Expr {
	return expression("payload", slices.Concat(attrs...),
		number(unix.NFTA_PAYLOAD_BASE, f.base), number(unix.NFTA_PAYLOAD_OFFSET, f.offset), number(unix.NFTA_PAYLOAD_LEN, f.len))
}

// Load loads a field, or the concatenation of several.
func Load(fields ...Field) (e Expr) {
	offset := 0
	for _, f := range fields {
		e = append(e, f.payload(number(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG32_00+offset/4))...)
		offset += padded(f.len)
	}
	return e
}

// Is matches if the field has a value.
func (f Field) Is(value ...byte) Expr { return slices.Concat(Load(f), Equals(value)) }

// Exceeds matches if the field has a greater value.
func (f Field) Exceeds(value ...byte) Expr {
	return slices.Concat(Load(f), compare(unix.NFT_CMP_GT, value))
}

// IsAtMost matches unless the field has a greater value.
func (f Field) IsAtMost(value ...byte) Expr {
	return slices.Concat(Load(f), compare(unix.NFT_CMP_LTE, value))
}

// IsNot matches if the field has another value.
func (f Field) IsNot(value ...byte) Expr {
	return slices.Concat(Load(f), compare(unix.NFT_CMP_NEQ, value))
}

// HasBits matches if the bits of the field that mask selects have a value.
func (f Field) HasBits(mask, value []byte) Expr {
	masked := expression("bitwise", number(unix.NFTA_BITWISE_SREG, register), number(unix.NFTA_BITWISE_DREG, register),
		number(unix.NFTA_BITWISE_LEN, f.len), data(unix.NFTA_BITWISE_MASK, mask), data(unix.NFTA_BITWISE_XOR, make([]byte, f.len)))
	return slices.Concat(Load(f), masked, Equals(value))
}

// Set changes the field. It updates no checksum.
func (f Field) Set(value ...byte) Expr {
	return slices.Concat(immediate(value), f.payload(number(unix.NFTA_PAYLOAD_SREG, register)))
}

// SetInIPv4Header is like Set, and updates the checksum of the header. The field must have an even offset.
func (f Field) SetInIPv4Header(value ...byte) Expr {
	const checksumOffset = 10
	return slices.Concat(immediate(value), f.payload(number(unix.NFTA_PAYLOAD_SREG, register),
		number(unix.NFTA_PAYLOAD_CSUM_TYPE, unix.NFT_PAYLOAD_CSUM_INET), number(unix.NFTA_PAYLOAD_CSUM_OFFSET, checksumOffset)))
}

func immediate(value []byte) Expr {
	return expression("immediate", number(unix.NFTA_IMMEDIATE_DREG, register), data(unix.NFTA_IMMEDIATE_DATA, value))
}

// Equals matches if the register has a value.
func Equals(value []byte) Expr { return compare(unix.NFT_CMP_EQ, value) }

func compare(operator int, value []byte) Expr {
	return expression("cmp", number(unix.NFTA_CMP_SREG, register), number(unix.NFTA_CMP_OP, operator), data(unix.NFTA_CMP_DATA, value))
}

// MetaIs matches if a property of the packet, such as unix.NFT_META_MARK, has a value.
func MetaIs(key int, value ...byte) Expr {
	return slices.Concat(expression("meta", number(unix.NFTA_META_DREG, register), number(unix.NFTA_META_KEY, key)), Equals(value))
}

func setMeta(key int) Expr {
	return expression("meta", number(unix.NFTA_META_KEY, key), number(unix.NFTA_META_SREG, register))
}

// SetMark sets the mark of the packet.
func SetMark(mark uint32) Expr {
	return slices.Concat(immediate(binary.NativeEndian.AppendUint32(nil, mark)), setMeta(unix.NFT_META_MARK))
}

// HasPriority matches if the packet has a priority.
func HasPriority(priority uint32) Expr {
	return MetaIs(unix.NFT_META_PRIORITY, binary.NativeEndian.AppendUint32(nil, priority)...)
}

// SetPriority sets the priority of the packet.
func SetPriority(priority uint32) Expr {
	return slices.Concat(immediate(binary.NativeEndian.AppendUint32(nil, priority)), setMeta(unix.NFT_META_PRIORITY))
}

// SetPriorityFrom sets the priority that a map has for the value of the register, and does not match if there is none.
func SetPriorityFrom(name string) Expr {
	lookup := expression("lookup", text(unix.NFTA_LOOKUP_SET, name), number(unix.NFTA_LOOKUP_SREG, register),
		number(unix.NFTA_LOOKUP_DREG, register))
	return slices.Concat(lookup, setMeta(unix.NFT_META_PRIORITY))
}

// IsLongerThan matches if the packet has more bytes, counting from its IP header.
func IsLongerThan(length int) Expr {
	load := expression("meta", number(unix.NFTA_META_DREG, register), number(unix.NFTA_META_KEY, unix.NFT_META_LEN))
	toBigEndian := expression("byteorder", number(unix.NFTA_BYTEORDER_SREG, register), number(unix.NFTA_BYTEORDER_DREG, register),
		number(unix.NFTA_BYTEORDER_OP, unix.NFT_BYTEORDER_HTON), number(unix.NFTA_BYTEORDER_LEN, 4), number(unix.NFTA_BYTEORDER_SIZE, 4))
	return slices.Concat(load, toBigEndian, compare(unix.NFT_CMP_GT, binary.BigEndian.AppendUint32(nil, uint32(length))))
}

// IsIn matches if the value of the register is in a named set.
func IsIn(set string) Expr {
	return expression("lookup", text(unix.NFTA_LOOKUP_SET, set), number(unix.NFTA_LOOKUP_SREG, register))
}

// IsNotIn is the opposite of IsIn.
func IsNotIn(set string) Expr {
	return expression("lookup", text(unix.NFTA_LOOKUP_SET, set), number(unix.NFTA_LOOKUP_SREG, register),
		number(unix.NFTA_LOOKUP_FLAGS, unix.NFT_LOOKUP_F_INV))
}

// Remember adds the value of the register to a dynamic set, or extends its life. It does not match if the set is full.
func Remember(set string, timeout time.Duration) Expr {
	return expression("dynset", text(unix.NFTA_DYNSET_SET_NAME, set), number(unix.NFTA_DYNSET_OP, unix.NFT_DYNSET_OP_UPDATE),
		number(unix.NFTA_DYNSET_SREG_KEY, register), milliseconds(unix.NFTA_DYNSET_TIMEOUT, timeout))
}

// Hash loads a number below modulus that depends only on seed and the fields.
func Hash(seed, modulus int, fields ...Field) Expr {
	length := 0
	for _, f := range fields {
		length += padded(f.len)
	}
	hash := expression("hash", number(unix.NFTA_HASH_SREG, register), number(unix.NFTA_HASH_DREG, register),
		number(unix.NFTA_HASH_LEN, length), number(unix.NFTA_HASH_MODULUS, modulus), number(unix.NFTA_HASH_SEED, seed))
	return slices.Concat(Load(fields...), hash)
}

// Limit matches at most perSecond packets a second.
func Limit(perSecond int) Expr {
	return expression("limit", attr(unix.NFTA_LIMIT_RATE, nl.BEUint64Attr(uint64(perSecond))), attr(unix.NFTA_LIMIT_UNIT, nl.BEUint64Attr(1)),
		number(unix.NFTA_LIMIT_BURST, perSecond))
}

// HasNonTransparentSocket matches if the socket that would get the packet lacks IP_TRANSPARENT.
//
// No other property of a socket is safe to use. Before Linux 5.15.168, 6.1.111, 6.6.52 and 6.10.11, "wildcard", "mark" and "cgroupv2" leak
// a socket that is in its handshake or in TIME_WAIT (CVE-2024-46855), and a rule cannot exclude those.
func HasNonTransparentSocket() Expr { return hasSocket(0) }

// HasTransparentSocket is the opposite of HasNonTransparentSocket, but neither matches without a socket.
func HasTransparentSocket() Expr { return hasSocket(1) }

func hasSocket(transparency byte) Expr {
	load := expression("socket", number(nftaSocketKey, nftSocketTransparent), number(nftaSocketDreg, register))
	return slices.Concat(load, Equals([]byte{transparency}))
}

// TProxy matches if a socket with IP_TRANSPARENT has the packet's connection, or listens on port. It delivers the packet there.
func TProxy(family uint8, port uint16) Expr {
	lookup := expression("tproxy", number(nftaTProxyFamily, int(family)), number(nftaTProxyRegPort, register))
	return slices.Concat(immediate(binary.BigEndian.AppendUint16(nil, port)), lookup)
}

// Forward sends the packet of a netdev chain to a neighbor, past the hooks of the IP family. It decreases the TTL, and clears the time stamp.
//
// The nft program would print a constant index as the name of the interface, which it cannot read while that does not exist. So the
// index is the offset of a hash that has only one value. hashed may be any field of the packet.
func Forward(family uint8, neighbor []byte, ifIndex int, hashed Field) Expr {
	const addrRegister, nftaFwdSregAddr, nftaFwdNfproto = unix.NFT_REG_2, 2, 3
	index := expression("hash", number(unix.NFTA_HASH_SREG, register), number(unix.NFTA_HASH_DREG, register),
		number(unix.NFTA_HASH_LEN, hashed.len), number(unix.NFTA_HASH_MODULUS, 1), number(unix.NFTA_HASH_OFFSET, ifIndex))
	addr := expression("immediate", number(unix.NFTA_IMMEDIATE_DREG, addrRegister), data(unix.NFTA_IMMEDIATE_DATA, neighbor))
	forward := expression("fwd", number(unix.NFTA_FWD_SREG_DEV, register), number(nftaFwdSregAddr, addrRegister), number(nftaFwdNfproto, int(family)))
	return slices.Concat(Load(hashed), index, addr, forward)
}

// Dup sends a copy of the packet to a neighbor, through the output hooks. Before routing, the copy's TTL is decreased by one.
func Dup(neighbor []byte) Expr {
	return slices.Concat(immediate(neighbor), expression("dup", number(unix.NFTA_DUP_SREG_ADDR, register)))
}

// ResetTCP drops the segment, and answers it with a reset.
func ResetTCP() Expr {
	return expression("reject", number(unix.NFTA_REJECT_TYPE, unix.NFT_REJECT_TCP_RST))
}

// Accept ends the processing in this table.
func Accept() Expr { return verdict(nfAccept, "") }

// Drop drops the packet.
func Drop() Expr { return verdict(nfDrop, "") }

// Return continues after the last Jump.
func Return() Expr { return verdict(unix.NFT_RETURN, "") }

// Goto continues in a chain.
func Goto(chain string) Expr { return verdict(unix.NFT_GOTO, chain) }

// Jump runs a chain, and returns unless that decides.
func Jump(chain string) Expr { return verdict(unix.NFT_JUMP, chain) }

func verdict(code int, chain string) Expr {
	return expression("immediate", number(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT), nested(unix.NFTA_IMMEDIATE_DATA, verdictData(code, chain)))
}

func verdictData(code int, chain string) []byte {
	attrs := number(unix.NFTA_VERDICT_CODE, code)
	if chain != "" {
		attrs = append(attrs, text(unix.NFTA_VERDICT_CHAIN, chain)...)
	}
	return nested(unix.NFTA_DATA_VERDICT, attrs)
}
