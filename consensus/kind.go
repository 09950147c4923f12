package consensus

import "fmt"

// Level is the highest feature level of commands that this binary supports. A command that older binaries cannot decode
// gets a higher level, and is not appended to the log until all nodes support it. See State.Level.
const Level = levelImport

// A kind of change keeps the level that introduced it, so that older binaries can read what newer ones write as long as
// it uses no new feature.
const (
	levelFirst uint16 = iota + 1
	levelClock
	levelKeyval
	levelImport
)

// The kinds of change, as numbered in the log. Numbers are never reused.
const (
	kindBatch uint16 = iota + 1
	kindForm
	kindRaiseEpoch
	kindAddServer
	kindEditServer
	kindRemoveServer
	kindRestoreServer
	kindSetAdminState
	kindPutAnswer
	kindDropAnswer
	kindCreateKey
	kindActivateKey
	kindDropKey
	kindJoinNode
	kindRemoveNode
	kindMarkSeeded
	kindSetTime
	kindAddKeyvals
	kindEditKeyval
	kindClearKeyvals
	kindSetAddressState
	kindImport
	kindImportHistory
)

// kind describes one type of Change.
type kind struct {
	number, level uint16
	newChange     func() Change     // returns an empty change to decode into
	matches       func(Change) bool // reports whether a change is of this kind
}

// kindTable lists the kinds of change that a binary supports.
type kindTable []kind

// kinds returns the table of this binary.
func kinds() kindTable {
	return kindTable{
		kindFor[Batch](kindBatch, levelFirst),
		kindFor[Form](kindForm, levelFirst),
		kindFor[RaiseEpoch](kindRaiseEpoch, levelFirst),
		kindFor[AddServer](kindAddServer, levelFirst),
		kindFor[EditServer](kindEditServer, levelFirst),
		kindFor[RemoveServer](kindRemoveServer, levelFirst),
		kindFor[RestoreServer](kindRestoreServer, levelFirst),
		kindFor[GiveOrder](kindSetAdminState, levelFirst),
		kindFor[PutAnswer](kindPutAnswer, levelFirst),
		kindFor[DropAnswer](kindDropAnswer, levelFirst),
		kindFor[CreateKey](kindCreateKey, levelFirst),
		kindFor[ActivateKey](kindActivateKey, levelFirst),
		kindFor[DropKey](kindDropKey, levelFirst),
		kindFor[JoinNode](kindJoinNode, levelFirst),
		kindFor[RemoveNode](kindRemoveNode, levelFirst),
		kindFor[MarkSeeded](kindMarkSeeded, levelFirst),
		kindFor[SetTime](kindSetTime, levelClock),
		kindFor[AddKeyvals](kindAddKeyvals, levelKeyval),
		kindFor[EditKeyval](kindEditKeyval, levelKeyval),
		kindFor[ClearKeyvals](kindClearKeyvals, levelKeyval),
		kindFor[SetAddressState](kindSetAddressState, levelImport),
		kindFor[Import](kindImport, levelImport),
		kindFor[ImportHistory](kindImportHistory, levelImport),
	}
}

func kindFor[T any, C interface {
	*T
	Change
}](number, level uint16) kind {
	return kind{number, level, func() Change { return C(new(T)) }, func(c Change) bool { _, is := c.(C); return is }}
}

// byChange returns the kind of c.
func (v kindTable) byChange(c Change) (*kind, error) {
	for i := range v {
		if v[i].matches(c) {
			return &v[i], nil
		}
	}
	return nil, fmt.Errorf("%T is no change that the log knows", c)
}

// byNumber returns the kind with the given number, or nil.
func (v kindTable) byNumber(number uint16) *kind {
	for i := range v {
		if v[i].number == number {
			return &v[i]
		}
	}
	return nil
}

// level returns the feature level needed to decode c. For a batch it is the highest level of its changes.
func (v kindTable) level(c Change) (uint16, error) {
	k, err := v.byChange(c)
	if err != nil {
		return 0, err
	}
	level := k.level
	if b, ok := c.(*Batch); ok {
		for _, inner := range *b {
			l, err := v.level(inner)
			if err != nil {
				return 0, err
			}
			level = max(level, l)
		}
	}
	return level, nil
}

// maxLevel returns the highest level in the table.
func (v kindTable) maxLevel() (level uint16) {
	for i := range v {
		level = max(level, v[i].level)
	}
	return level
}
