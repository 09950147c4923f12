// Package nft writes nftables rules through netlink, so that weir needs no nft program. It has only what weir's tables use.
//
// An operator's saved ruleset includes those tables, and must load at any time. A table therefore has no owner, does not need any
// interface but lo to exist, and uses only what "nft list" prints in a form that "nft -f" reads.
package nft

import (
	"encoding/binary"
	"errors"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Table names a table.
type Table struct {
	Family uint8 // such as unix.NFPROTO_ARP
	Name   string
	Conn   *Conn
}

// Batch is a transaction on the objects of a table.
type Batch struct {
	table     Table
	messages  []byte
	lastSetID int
}

// Update begins a transaction that creates the table if necessary, and replaces all of its rules.
func (t Table) Update() *Batch {
	b := t.Edit()
	b.add(unix.NFT_MSG_NEWTABLE)
	b.add(unix.NFT_MSG_DELRULE)
	return b
}

// Recreate is like Update, but also discards the chains and the sets.
func (t Table) Recreate() *Batch {
	b := t.Edit()
	b.add(unix.NFT_MSG_NEWTABLE)
	b.add(unix.NFT_MSG_DELTABLE)
	b.add(unix.NFT_MSG_NEWTABLE)
	return b
}

// Edit begins a transaction on an existing table.
func (t Table) Edit() *Batch { return &Batch{table: t} }

// Delete deletes the table, if it exists. It asks first, because a failed transaction waits for an RCU grace period of the kernel.
func (t Table) Delete() error {
	if _, err := t.Conn.query(t.message(unix.NFT_MSG_GETTABLE, 0)); errors.Is(err, unix.ENOENT) {
		return nil
	}
	b := t.Edit()
	b.add(unix.NFT_MSG_DELTABLE)
	if err := b.Commit(); !errors.Is(err, unix.ENOENT) {
		return err
	}
	return nil
}

func (b *Batch) add(kind int, attrs ...[]byte) {
	flags := unix.NLM_F_CREATE | unix.NLM_F_APPEND
	if kind == unix.NFT_MSG_DELTABLE || kind == unix.NFT_MSG_DELRULE || kind == unix.NFT_MSG_DELSETELEM {
		flags = 0
	}
	b.messages = append(b.messages, b.table.message(kind, flags, attrs...)...)
}

// AddChain adds a chain that only other chains lead to.
func (b *Batch) AddChain(name string) {
	b.add(unix.NFT_MSG_NEWCHAIN, text(unix.NFTA_CHAIN_NAME, name))
}

// AddHook adds a filter chain that gets the packets of a netfilter hook.
func (b *Batch) AddHook(name string, hook, priority int) {
	at := nested(unix.NFTA_CHAIN_HOOK, number(unix.NFTA_HOOK_HOOKNUM, hook), number(unix.NFTA_HOOK_PRIORITY, priority))
	b.add(unix.NFT_MSG_NEWCHAIN, text(unix.NFTA_CHAIN_NAME, name), text(unix.NFTA_CHAIN_TYPE, "filter"), at)
}

// AddIngressHook adds a chain of the netdev family that gets the packets of an interface. See AllowsAbsentInterface.
func (b *Batch) AddIngressHook(name, iface string, priority int) {
	at := nested(unix.NFTA_CHAIN_HOOK, number(unix.NFTA_HOOK_HOOKNUM, unix.NF_NETDEV_INGRESS), number(unix.NFTA_HOOK_PRIORITY, priority),
		text(unix.NFTA_HOOK_DEV, iface))
	b.add(unix.NFT_MSG_NEWCHAIN, text(unix.NFTA_CHAIN_NAME, name), text(unix.NFTA_CHAIN_TYPE, "filter"), at)
}

// AllowsAbsentInterface reports whether the kernel accepts a hook on an interface that does not exist, as it does since Linux 6.16. On
// others, such a hook in a saved ruleset would keep the whole firewall from loading before the interface has been created.
func (c *Conn) AllowsAbsentInterface() bool {
	b := Table{Family: unix.NFPROTO_NETDEV, Name: "weir_check", Conn: c}.Update()
	b.AddIngressHook("check", "weir-absent", 0)
	return b.Check() == nil
}

// Append moves the changes of another table into the transaction.
func (b *Batch) Append(other *Batch) { b.messages = append(b.messages, other.messages...) }

// AddRule appends a rule to a chain.
func (b *Batch) AddRule(chain string, steps ...Expr) {
	b.add(unix.NFT_MSG_NEWRULE, text(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS, slices.Concat(steps...)))
}

// Commit sends the transaction.
func (b *Batch) Commit() error {
	begin := message(b.table.Family, unix.NFNL_MSG_BATCH_BEGIN, 0)
	end := message(b.table.Family, unix.NFNL_MSG_BATCH_END, 0)
	return b.table.Conn.commit(slices.Concat(begin, b.messages, end))
}

// Check is like Commit, but the kernel then discards the transaction. It waits for the kernel's lock without a limit.
func (b *Batch) Check() error {
	_, err := b.table.Conn.query(slices.Concat(message(b.table.Family, unix.NFNL_MSG_BATCH_BEGIN, 0), b.messages))
	return err
}

func (t Table) message(kind, flags int, attrs ...[]byte) []byte {
	table := text(unix.NFTA_TABLE_NAME, t.Name) // the attribute has the same number for all kinds of objects
	return message(t.Family, unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags, table, slices.Concat(attrs...))
}

func message(family uint8, kind, flags int, attrs ...[]byte) []byte {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData([]byte{family, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}) // struct nfgenmsg
	request.AddRawData(slices.Concat(attrs...))
	return request.Serialize()
}

func attr(kind int, value []byte) []byte { return nl.NewRtAttr(kind, value).Serialize() }

func text(kind int, s string) []byte { return attr(kind, nl.ZeroTerminated(s)) }

func number(kind, n int) []byte { return attr(kind, nl.BEUint32Attr(uint32(n))) }

func nested(kind int, attrs ...[]byte) []byte {
	return attr(kind|unix.NLA_F_NESTED, slices.Concat(attrs...))
}

// FindAttr returns the value of a netlink attribute, or nil. Each further kind names an attribute within the previous one.
func FindAttr(b []byte, kinds ...uint16) []byte {
	for _, kind := range kinds {
		attrs, _ := nl.ParseRouteAttr(b) // on error, there are none
		i := slices.IndexFunc(attrs, func(a syscall.NetlinkRouteAttr) bool { return a.Attr.Type&^unix.NLA_F_NESTED == kind })
		if i < 0 {
			return nil
		}
		b = attrs[i].Value
	}
	return b
}

// uint64Of returns 0 unless value has eight bytes.
func uint64Of(value []byte) uint64 {
	if len(value) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

func data(kind int, value []byte) []byte { return nested(kind, attr(unix.NFTA_DATA_VALUE, value)) }
