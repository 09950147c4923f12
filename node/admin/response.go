package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"time"
)

// ErrorBody is the body of an error response.
type ErrorBody struct {
	Error *Error `json:"error"`
}

// Respond writes the result of a request. It ignores write errors, which mean that the client has disconnected.
func (r *Request) Respond(w http.ResponseWriter, response any, err error) {
	status := cmp.Or(r.Status, http.StatusOK)
	if err != nil {
		e := AsError(err)
		if e.Code == NoQuorum {
			w.Header().Set("Retry-After", "2")
		}
		status = e.HTTPStatus()
		SetChallenge(w.Header(), status)
		response = ErrorBody{Error: e}
	}
	switch response := response.(type) {
	case Stream:
		response.ServeHTTP(w, r.Request)
		return
	case File:
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(response)
		return
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(response) != nil {
		status = http.StatusInternalServerError
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes())
}

// FormatTime formats a time as the NGINX Plus API does, in UTC with milliseconds.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
