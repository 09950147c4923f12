package lb_test

import (
	"net"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/lb/lbtest"
)

// origin is the upstream handler for scripts.
func origin(c *lbtest.Call) {
	fields := []string{"X-Origin: yes"}
	if answers := c.Header("X-Answer"); answers != "" {
		fields = append(fields, strings.Split(answers, "|")...)
	}
	path, _, _ := strings.Cut(c.Target, "?")
	what := path[strings.LastIndex(path, "/")+1:]
	switch {
	case strings.Contains(path, "/status/"):
		status, err := strconv.Atoi(what)
		if err != nil {
			status = 500
		}
		c.Respond(status, "status "+what+"\n", fields...)
	case strings.Contains(path, "/size/"): // respond with that many bytes
		n, err := strconv.Atoi(what)
		if err != nil {
			c.Respond(500, "")
			return
		}
		c.Respond(200, strings.Repeat("x", n), fields...)
	case what == "raw": // the request body is the raw response
		c.Send(c.Body)
	case what == "raw-end":
		c.Send(c.Body)
		c.Close()
	case what == "hang":
		c.Hang()
	case what == "told": // respond with X-Status and X-Body
		status, err := strconv.Atoi(c.Header("X-Status"))
		if err != nil {
			status = 200
		}
		c.Respond(status, c.Header("X-Body"), fields...)
	case what == "asked": // echo the conditional headers
		c.Respond(200, "Range: "+c.Header("Range")+", If-None-Match: "+c.Header("If-None-Match")+", method: "+c.Method+"\n", fields...)
	case what == "peer": // respond with the source address
		host, _, err := net.SplitHostPort(c.Conn.RemoteAddr().String())
		if err != nil {
			host = err.Error()
		}
		c.Respond(200, host+"\n", fields...)
	case what == "conn": // respond with the request's number on the connection
		c.Respond(200, strconv.Itoa(c.Number)+"\n", fields...)
	default:
		c.Respond(200, c.RawHeader+"\n"+c.Body, fields...)
	}
}
