package ingress

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

func (in *ingress) addSourceRanges() {
	allowed := cmp.Or(in.values["allowlist-source-range"], in.get("whitelist-source-range"))
	in.sourceRanges = append(in.networkRules("deny", in.get("denylist-source-range")), in.networkRules("allow", allowed)...)
	if allowed.isSet() {
		in.sourceRanges.add(allowed.pos, "deny", "all")
	}
	in.common.append(in.sourceRanges...)
	if v := in.values["satisfy"]; v.isSet() {
		in.common.add(v.pos, "satisfy", v.text)
	}
}

func (in *ingress) addBasicAuth() {
	kind := in.values["auth-type"]
	v := in.values["auth-secret"]
	switch {
	case !kind.isSet() && v.isSet() && !in.isClosed:
		in.findings.add(v.name, Ignored, `it has no effect without "auth-type"`)
	case kind.isSet() && !v.isSet():
		in.reject(kind, `it needs the passwords in "auth-secret"`)
	}
	if !kind.isSet() || !v.isSet() {
		return
	}
	secret := findNamed(in, kube.Secrets, v)
	if secret == nil {
		return
	}
	file := in.addSecretFile(secret, "auth")
	if in.get("auth-secret-type").text == "auth-map" {
		file = in.addFile(secret, "_users", passwordFileOf(secret))
	}
	if file == "" {
		in.reject(v, `the Secret has no key "auth"`)
		return
	}
	realm := cmp.Or(in.values["auth-realm"], value{pos: kind.pos})
	if realm.text == "off" { // which would turn the check off
		realm.text = "Off"
	}
	in.auth.add(realm.pos, "auth_basic", realm.text)
	in.auth.add(v.pos, "auth_basic_user_file", file)
	in.headers.set(kind.pos, "Authorization", "")
}

// passwordFileOf returns the keys of a Secret as the users of a password file.
func passwordFileOf(secret *kube.Secret) (text []byte) {
	for _, user := range slices.Sorted(maps.Keys(secret.Data)) {
		text = append(text, user+":"...)
		text = append(text, ascii.TrimSpace(secret.Data[user])...)
		text = append(text, '\n')
	}
	return text
}

// limitZoneSize holds about 80,000 client addresses. A zone takes memory only for those that it has.
const limitZoneSize = "5m"

func (in *ingress) addLimits() {
	for _, limit := range []struct{ annotation, unit string }{{"limit-connections", ""}, {"limit-rps", "r/s"}, {"limit-rpm", "r/m"}} {
		v := in.values[limit.annotation]
		if v.number() == 0 {
			continue
		}
		name := "k8s_" + in.ref.Namespace + "_" + in.ref.Name + "_" + strings.TrimPrefix(v.name, "limit-")
		zone := []string{in.limitKey(), "zone=" + name + ":" + limitZoneSize}
		if limit.unit == "" {
			in.definitions = append(in.definitions, definition{name: name, content: one(v.pos, "limit_conn_zone", in.settings.withSharedLoad(zone...)...)})
			in.common.add(v.pos, "limit_conn", name, v.text)
			continue
		}
		zone = append(zone, "rate="+v.text+limit.unit)
		if in.settings.isClustered() {
			zone = append(zone, "sync")
		}
		in.definitions = append(in.definitions, definition{name: name, content: one(v.pos, "limit_req_zone", zone...)})
		burst := v.number() * in.get("limit-burst-multiplier").number()
		in.common.add(v.pos, "limit_req", "zone="+name, "burst="+strconv.Itoa(burst), "nodelay")
	}
}

// limitKey returns the variable that identifies a client, which is empty for those that have no limits.
func (in *ingress) limitKey() string {
	exempt := in.values.first("limit-allowlist", "limit-whitelist")
	if !exempt.isSet() {
		return in.settings.limitedClient()
	}
	id := shortHash(exempt.text)
	isExempt := "$k8s_is_exempt_" + id
	key := "$k8s_limit_key_" + id
	var networks, content directives
	for _, network := range slices.Compact(slices.Sorted(slices.Values(exempt.words()))) {
		networks.add(exempt.pos, network, "1")
	}
	content.addBlock(exempt.pos, networks, "geo", isExempt)
	content.addMap(exempt.pos, isExempt, key, "1", "", "default", in.settings.limitedClient())
	in.definitions = append(in.definitions, definition{name: key, content: content})
	return key
}
