package vip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Constants of linux/netfilter*.h that package unix lacks.
const (
	nftTableOwner = 2 // NFT_TABLE_F_OWNER, since Linux 5.12
	nfARPOut      = 1
	nfDrop        = 0
	nfAccept      = 1
)

// The offsets in an ARP packet on Ethernet (RFC 826).
const (
	arpOperationOffset = 6
	arpSenderIPOffset  = 14
	arpTargetIPOffset  = 24
)

// openARPFilter creates an nftables table that keeps the hidden addresses out of the ARP packets that the kernel sends:
//
//	chain output  arp saddr ip HIDDEN goto hide
//	chain hide    arp operation reply drop
//	              oif LINK arp daddr ip SUBNET arp saddr ip set OWN accept
//
// The table belongs to the returned socket, which is named after it. The kernel removes it when the socket is closed, also by a crash,
// and not for a firewall's "nft flush ruleset".
func openARPFilter(layout arpLayout) (*os.File, error) {
	if slices.ContainsFunc(layout.subnets, func(s arpSubnet) bool { return !s.isEthernet }) {
		return nil, errors.New("an interface uses ARP without Ethernet")
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	table, err := createARPTable(fd, layout)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), table), nil
}

func createARPTable(fd int, layout arpLayout) (table string, err error) {
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return "", err
	}
	local, err := unix.Getsockname(fd)
	if err != nil {
		return "", err
	}
	b := &nftBatch{table: fmt.Sprint("weir_", local.(*unix.SockaddrNetlink).Pid)} // unique in the network namespace
	b.add(unix.NFT_MSG_NEWTABLE, nftNumber(unix.NFTA_TABLE_FLAGS, nftTableOwner))
	b.add(unix.NFT_MSG_NEWCHAIN, nftString(unix.NFTA_CHAIN_NAME, "hide"))
	b.add(unix.NFT_MSG_NEWCHAIN, nftString(unix.NFTA_CHAIN_NAME, "output"), nftString(unix.NFTA_CHAIN_TYPE, "filter"),
		nftNested(unix.NFTA_CHAIN_HOOK, nftNumber(unix.NFTA_HOOK_HOOKNUM, nfARPOut), nftNumber(unix.NFTA_HOOK_PRIORITY, 0)))
	for _, a := range layout.hidden {
		b.addRule("output", nftLoad(arpSenderIPOffset, net.IPv4len), nftEquals(a.AsSlice()),
			nftVerdict(unix.NFT_GOTO, nftString(unix.NFTA_VERDICT_CHAIN, "hide")))
	}
	reply := []byte{0, 2}
	b.addRule("hide", nftLoad(arpOperationOffset, len(reply)), nftEquals(reply), nftVerdict(nfDrop))

	// A request gets the sender that arp_announce=2 would choose: an address in the target's subnet, else of the interface, else any.
	for _, s := range layout.subnets {
		b.addRule("hide", nftMatchLink(s), nftMatchTarget(s), nftSetSender(s))
	}
	for _, s := range layout.subnets {
		b.addRule("hide", nftMatchLink(s), nftSetSender(s))
	}
	if len(layout.subnets) > 0 {
		b.addRule("hide", nftSetSender(layout.subnets[0]))
	}
	return b.table, b.commit(fd)
}

// nftBatch is a transaction that creates objects in one table of the ARP family.
type nftBatch struct {
	table    string
	messages []byte
}

func (b *nftBatch) add(kind int, attrs ...[]byte) {
	table := nftString(unix.NFTA_TABLE_NAME, b.table) // NFTA_CHAIN_TABLE and NFTA_RULE_TABLE have the same number
	message := nftMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE|unix.NLM_F_APPEND, table, slices.Concat(attrs...))
	b.messages = append(b.messages, message...)
}

func (b *nftBatch) addRule(chain string, expressions ...[]byte) {
	b.add(unix.NFT_MSG_NEWRULE, nftString(unix.NFTA_RULE_CHAIN, chain), nftNested(unix.NFTA_RULE_EXPRESSIONS, expressions...))
}

// commit sends the transaction. The kernel handles it during the write, and responds only with errors.
func (b *nftBatch) commit(fd int) error {
	batch := slices.Concat(nftMessage(unix.NFNL_MSG_BATCH_BEGIN, 0), b.messages, nftMessage(unix.NFNL_MSG_BATCH_END, 0))
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, len(batch)) // the default suffices for 200 subnets
	if _, err := unix.Write(fd, batch); err != nil {
		return err
	}
	var response [unix.SizeofNlMsghdr + unix.SizeofNlMsgerr]byte
	switch _, _, err := unix.Recvfrom(fd, response[:], unix.MSG_DONTWAIT); err {
	case unix.EAGAIN:
		return nil
	case nil:
		return syscall.Errno(-int32(binary.NativeEndian.Uint32(response[unix.SizeofNlMsghdr:])))
	default:
		return err
	}
}

func nftMessage(kind, flags int, attrs ...[]byte) []byte {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData([]byte{unix.NFPROTO_ARP, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}) // struct nfgenmsg
	request.AddRawData(slices.Concat(attrs...))
	return request.Serialize()
}

func nftString(kind int, s string) []byte {
	return nl.NewRtAttr(kind, nl.ZeroTerminated(s)).Serialize()
}

func nftNumber(kind, n int) []byte { return nl.NewRtAttr(kind, nl.BEUint32Attr(uint32(n))).Serialize() }

func nftNested(kind int, attrs ...[]byte) []byte {
	return nl.NewRtAttr(kind|unix.NLA_F_NESTED, slices.Concat(attrs...)).Serialize()
}

func nftData(kind int, value []byte) []byte {
	return nftNested(kind, nl.NewRtAttr(unix.NFTA_DATA_VALUE, value).Serialize())
}

// nftExpression returns a step of a rule. All steps here pass their values in the first register.
func nftExpression(name string, attrs ...[]byte) []byte {
	return nftNested(unix.NFTA_LIST_ELEM, nftString(unix.NFTA_EXPR_NAME, name), nftNested(unix.NFTA_EXPR_DATA, attrs...))
}

func nftPayload(registerAttr, offset, length int) []byte {
	return nftExpression("payload", nftNumber(registerAttr, unix.NFT_REG_1), nftNumber(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER),
		nftNumber(unix.NFTA_PAYLOAD_OFFSET, offset), nftNumber(unix.NFTA_PAYLOAD_LEN, length))
}

func nftLoad(offset, length int) []byte { return nftPayload(unix.NFTA_PAYLOAD_DREG, offset, length) }

func nftEquals(value []byte) []byte {
	return nftExpression("cmp", nftNumber(unix.NFTA_CMP_SREG, unix.NFT_REG_1), nftNumber(unix.NFTA_CMP_OP, unix.NFT_CMP_EQ),
		nftData(unix.NFTA_CMP_DATA, value))
}

func nftVerdict(code int, attrs ...[]byte) []byte {
	verdict := nftNested(unix.NFTA_DATA_VERDICT, nftNumber(unix.NFTA_VERDICT_CODE, code), slices.Concat(attrs...))
	return nftExpression("immediate", nftNumber(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT), nftNested(unix.NFTA_IMMEDIATE_DATA, verdict))
}

// nftMatchLink matches the packets that leave through the interface of s.
func nftMatchLink(s arpSubnet) []byte {
	load := nftExpression("meta", nftNumber(unix.NFTA_META_DREG, unix.NFT_REG_1), nftNumber(unix.NFTA_META_KEY, unix.NFT_META_OIF))
	return slices.Concat(load, nftEquals(nl.Uint32Attr(uint32(s.linkIndex))))
}

// nftMatchTarget matches the requests for an address in s.
func nftMatchTarget(s arpSubnet) []byte {
	mask := nftExpression("bitwise", nftNumber(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1), nftNumber(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1),
		nftNumber(unix.NFTA_BITWISE_LEN, net.IPv4len), nftData(unix.NFTA_BITWISE_MASK, net.CIDRMask(s.prefix.Bits(), 32)),
		nftData(unix.NFTA_BITWISE_XOR, make([]byte, net.IPv4len)))
	return slices.Concat(nftLoad(arpTargetIPOffset, net.IPv4len), mask, nftEquals(s.prefix.Masked().Addr().AsSlice()))
}

// nftSetSender sends the packet with the machine's address in s as its sender.
func nftSetSender(s arpSubnet) []byte {
	load := nftExpression("immediate", nftNumber(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_1),
		nftData(unix.NFTA_IMMEDIATE_DATA, s.prefix.Addr().AsSlice()))
	return slices.Concat(load, nftPayload(unix.NFTA_PAYLOAD_SREG, arpSenderIPOffset, net.IPv4len), nftVerdict(nfAccept))
}
