package api

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/keyval"
)

// keyvalZoneObject describes a key-value zone without its entries.
type keyvalZoneObject struct {
	Name      string `json:"name"`
	Protocol  string `json:"protocol"`
	Type      string `json:"type"`
	Shared    bool   `json:"shared"` // replicated to all nodes
	TimeoutMS int64  `json:"timeout_ms"`
	Entries   int    `json:"entries"`
	Used      int64  `json:"used"` // bytes in use
	Size      int64  `json:"size"`
}

func listKeyvalZones(c *apiCall) (any, error) {
	types := map[config.KeyvalType]string{config.KeyvalString: "string", config.KeyvalIP: "ip", config.KeyvalPrefix: "prefix"}
	list := []keyvalZoneObject{}
	for name, z := range c.Balancer.Keyvals() {
		o := keyvalZoneObject{Name: name, Protocol: "http", Type: types[z.Conf.Type], Shared: z.Shared, TimeoutMS: z.Conf.Timeout.Milliseconds(), Size: z.Conf.Size}
		if z.Conf.Stream {
			o.Protocol = "stream"
		}
		o.Entries, o.Used = z.Usage()
		list = append(list, o)
	}
	slices.SortFunc(list, func(a, b keyvalZoneObject) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// keyvalEntryPage is a page of a zone's entries, sorted by key.
type keyvalEntryPage struct {
	Matched int                 `json:"matched"` // total number of matching entries, across all pages
	Entries []keyvalEntryObject `json:"entries"`
}

type keyvalEntryObject struct {
	Key     string    `json:"key"`
	Value   string    `json:"value"`
	Expires time.Time `json:"expires,omitzero"`
}

// searchKeyvalEntries responds with a page of the entries whose key or value contains the search text.
func searchKeyvalEntries(c *apiCall) (any, error) {
	if err := c.checkDetailsAccess(); err != nil {
		return nil, err
	}
	q, err := c.parsePageQuery()
	if err != nil {
		return nil, err
	}
	z := c.Balancer.Keyvals()[c.pathParams[0]]
	if z == nil {
		return nil, notFound("KeyvalNotFound", "keyval")
	}
	if z.Shared {
		c.catchUpWithLeader()
	}
	matches := slices.DeleteFunc(z.SortedEntries(), func(e keyval.Entry) bool { return !q.matches(e.Key, e.Value) })
	page := keyvalEntryPage{len(matches), []keyvalEntryObject{}}
	for _, e := range paginate(q, matches) {
		o := keyvalEntryObject{Key: e.Key, Value: e.Value}
		if e.Until != 0 {
			o.Expires = time.UnixMilli(e.Until).UTC()
		}
		page.Entries = append(page.Entries, o)
	}
	return page, nil
}
