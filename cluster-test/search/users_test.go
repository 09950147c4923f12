package search

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// habit is how a user behaves. A user who leaves or loses the login is replaced by one with the same habit.
type habit struct {
	pause   time.Duration // between two clicks
	isLoyal bool          // to one entrance, for as long as it exists
}

const (
	shortPause = 2 * time.Second
	// longPause is more than idleTime, and less than half of shortSessionTime.
	longPause = 22 * time.Second
	maxUsers  = 50
	// stallTime outlasts the default timeouts of two attempts.
	stallTime = 130 * time.Second
)

// user is a browser that logs in, and then keeps clicking.
type user struct {
	*nodetest.User
	habit
	number   int
	entrance string
	server   *backend // nil before the login
	login    *visit
	usedAt   time.Time // when the last successful request was sent
	leavesAt time.Time // zero unless a deployment waits for the user

	mayMove        exception // why a node may choose another server
	mayBeForgotten exception // why the server may lose the session
	hasStalled     bool      // a request may still be waiting on a node that has lost the servers
	onlyNode       *node     // if not nil, the others may lack the session
}

// isNew reports whether the user's session may still be on its way to some nodes.
func (u *user) isNew() bool { return u.login != nil && time.Since(u.login.sentAt) < time.Second }

func userOperations() map[string]operation {
	return map[string]operation{
		"login": {weight: 3, delays: choices{"1s"}, prepare: func(r *run, _ []string) *plan {
			if len(r.users) >= maxUsers {
				return nil
			}
			return planOf(func() { r.addUsers(slices.Repeat([]habit{{pause: longPause, isLoyal: true}}, 10)...) })
		}},
	}
}

func (r *run) addRegularUsers() {
	r.addUsers(slices.Repeat([]habit{{pause: shortPause}, {pause: shortPause, isLoyal: true}, {pause: longPause, isLoyal: true}}, 4)...)
}

func (r *run) addUsers(habits ...habit) {
	for _, h := range habits {
		r.users = append(r.users, r.newUser(h))
	}
	r.checkClients()
}

func (r *run) newUser(h habit) *user {
	r.clients++
	u := &user{User: nodetest.NewUserOn(r.Clients, requestTimeout), habit: h, number: r.clients}
	u.Cookies["user"] = fmt.Sprint("user", u.number)
	return u
}

func (r *run) replaceUser(u *user) { *u = *r.newUser(u.habit) }

// visit is one request.
type visit struct {
	user     *user
	path     string
	entrance string
	nodes    []*node // that served the entrance during the request
	sentAt   time.Time
	response string

	wasDelayed bool // so a node that had the entrance only in between may have served it
}

// The paths of visits.
const (
	homePage    = "/"
	loginPage   = "/login"
	accountPage = "/account"
)

// server returns the name of the backend that has responded, also with an error.
func (v *visit) server() string { return v.response[strings.LastIndexByte(v.response, ' ')+1:] }

func (v *visit) String() string {
	return fmt.Sprintf("%s%s on %v: %.100q", v.entrance, v.path, v.nodes, v.response)
}

// nextVisits returns those of one round: a new visitor for each entrance, and the users who are due.
func (r *run) nextVisits(entrances []string) (visits []*visit) {
	for _, entrance := range entrances {
		visits = append(visits, &visit{user: r.newUser(habit{}), path: homePage, entrance: entrance})
	}
	r.replaceUsers()
	for _, u := range r.users {
		if !u.isLoyal || !slices.Contains(entrances, u.entrance) {
			u.entrance = entrances[(r.rounds+u.number)%len(entrances)]
		}
		switch {
		case u.server == nil:
			visits = append(visits, &visit{user: u, path: loginPage, entrance: u.entrance})
		case time.Since(u.usedAt) >= u.pause:
			visits = append(visits, &visit{user: u, path: accountPage, entrance: u.entrance})
		}
	}
	return visits
}

// replaceUsers replaces those who leave, and one to whom nothing is promised any more.
func (r *run) replaceUsers() {
	for _, u := range r.users {
		r.scheduleLeave(u)
		if !u.leavesAt.IsZero() && time.Now().After(u.leavesAt) {
			r.replaceUser(u)
		}
	}
	if excused := filter(r.users, func(u *user) bool { return u.mayMove != promised }); len(excused) > 0 {
		r.replaceUser(excused[r.rounds%len(excused)])
	}
}

func (r *run) send(visits []*visit) {
	for _, v := range visits {
		v.sentAt = time.Now()
		v.nodes = r.serversAt(v.entrance)
	}
	mayCloseOnMove := r.promises.mayCloseOnMove()
	inParallel(visits, func(_ int, v *visit) {
		v.response = get(v.user.User, v.entrance, v.path)
		// Linux drops the SYNs to an address that is being handed over, and the client repeats them. The simulation has no such filter.
		if mayCloseOnMove && slices.Contains(r.addresses, v.entrance) && strings.HasSuffix(v.response, "EOF") {
			time.Sleep(time.Second) // simulated
			if !slices.Equal(r.serversAt(v.entrance), v.nodes) {
				v.response = get(v.user.User, v.entrance, v.path)
			}
		}
		v.wasDelayed = time.Since(v.sentAt) >= time.Second/2
		v.nodes = append(v.nodes, without(r.serversAt(v.entrance), v.nodes)...)
	})
}

// checkLogin judges a login or a click, and notes its effect on the user.
func (r *run) checkLogin(v *visit) {
	u := v.user
	if v.path == loginPage {
		if !isFromBackend(v.response) {
			r.replaceUser(u)
			return
		}
		u.server = r.backendNamed(v.response)
		u.login = v
		u.usedAt = v.sentAt
		r.promises.userLogsIn(v)
		return
	}
	mayMove := r.promises.userClicks(v)
	keepsServer := r.isEnforced("a user keeps the server", mayMove)
	keepsSession := r.isEnforced("a server keeps its active users", u.mayBeForgotten)
	switch {
	case isFromBackend(v.response):
		u.usedAt = v.sentAt
	case !isLoggedOut(v.response):
	case v.server() != u.server.Name && keepsServer && r.promises.mayDetour(v):
		r.logf("  user %d of %s takes a detour with %v", u.number, u.server.Name, v)
	case v.server() != u.server.Name && keepsServer:
		r.violate(loginsKept, "user %d of %s is sent to another server by %v", u.number, u.server.Name, v)
	case v.server() == u.server.Name && keepsSession:
		r.violate(loginsKept, "%s was restarted while user %d was active: %v", u.server.Name, u.number, v)
	default:
		r.logf("  user %d of %s is logged out by %v, because %s", u.number, u.server.Name, v, cmp.Or(mayMove, u.mayBeForgotten))
		r.replaceUser(u)
	}
}

// visitWithAllUsers sends the users who are logged in to a node, and returns their visits.
func (r *run) visitWithAllUsers(n *node) (visits []*visit) {
	for _, u := range r.users {
		if u.server != nil {
			visits = append(visits, &visit{user: u, path: accountPage, entrance: n.Addr.String()})
		}
	}
	r.send(visits)
	for _, v := range visits {
		r.checkLogin(v)
	}
	return visits
}

// stallRequests gives some users a second request on a node that cannot reach the servers. Unlike a click, it waits for the response.
func (r *run) stallRequests(n *node) {
	for _, u := range filter(r.users, func(u *user) bool { return u.server != nil && u.number%2 == 0 }) {
		u.hasStalled = true
		tab := nodetest.NewUserOn(r.Clients, stallTime)
		tab.Cookies = maps.Clone(u.Cookies)
		go get(tab, n.Addr.String(), accountPage)
	}
}
