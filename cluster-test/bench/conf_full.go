package main

// limits holds the rate and connection limits of the full case, set too high to trigger.
const limits = `    limit_req_zone $binary_remote_addr zone=requests:10m rate=1000000r/s%s;
    limit_conn_zone $binary_remote_addr zone=connections:10m;
    limit_req zone=requests burst=100000 nodelay;
    limit_conn connections 10000;
`

// extras are the lines that only weir gets in the full case.
type extras struct{ group, server, location string }

func (s *setup) extras() extras {
	if !s.full || !s.healthChecks {
		return extras{}
	}
	return extras{
		group:    "        zone backends 256k;\n        sticky cookie srv_id expires=1h;\n", // clients send no cookie, so every response sets one
		server:   "        status_zone shop;\n        location = /metrics { metrics; }\n",
		location: "health_check uri=/1k; ",
	}
}
