package site

import (
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Recorder keeps further statistics for the program that has generated a configuration.
type Recorder interface {
	// Variable returns a variable of the configuration, with its "$", that Record may need.
	Variable() string
	// Record is called with each finished HTTP request that the statistics count, and must not block. location is as in stats.Key. If
	// the server has responded before it selected one, it is the location that the path matches. v is the compiled Variable.
	Record(r *request.Request, location string, elapsed time.Duration, v *variable.Template)
}

// BoundRecorder is a Recorder with its variable in one configuration.
type BoundRecorder struct {
	Recorder
	Template *variable.Template
}
