package config

import "testing"

func TestBlocksShareUnchangedSettings(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http {
		proxy_buffering off;
		server { location /same { proxy_buffering off; } location /proxy { proxy_set_header A b; } location /root { root /a; } }
		server { http2 on; location / { } }
		server { http2 on; }
	}`)
	if err != nil {
		t.Fatal(err)
	}
	h := cfg.HTTP
	same := h.Servers[0].Locations[0]
	proxy := h.Servers[0].Locations[1]
	root := h.Servers[0].Locations[2]
	common := h.Servers[0].Settings
	for what, ok := range map[string]bool{
		"a repeated value is shared":              same.Settings == common && same.ProtocolSettings == h.ProtocolSettings,
		"proxy_set_header leaves Settings shared": proxy.Settings == common && proxy.GRPCSettings == h.GRPCSettings,
		"proxy_set_header stays in its location":  len(proxy.ProxySettings.SetHeaders) == 1 && len(h.ProxySettings.SetHeaders) == 0,
		"root leaves ProtocolSettings shared":     root.ProtocolSettings == h.ProtocolSettings,
		"root stays in its location":              root.Root.Path.Value == "/a" && h.Servers[1].Locations[0].Settings == common,
		"no server points into http":              common != &h.Settings && h.Servers[0].ServerSettings != &h.ServerSettings,
		"ServerSettings are shared by neighbors":  h.Servers[1].ServerSettings == h.Servers[2].ServerSettings,
		"http2 stays in its servers":              h.Servers[1].HTTP2 != h.HTTP2,
	} {
		if !ok {
			t.Errorf("not true: %s", what)
		}
	}
}
