package main

import (
	"context"
	"testing"
)

func TestAGroupIsNotHealthyWhileItsPeersChange(t *testing.T) {
	*nodeList = "n1,n2,n3"
	for desired, isHealthy := range map[string]bool{``: true, `"desired":{"name":"c"},`: false} {
		c, _ := serve(t, `{"cluster":{`+desired+`"leader":"n1","replicas":[{"name":"n2","current":true}]}}`)
		if _, err := c.healthy(context.Background(), "STREAM.INFO.s"); (err == nil) != isHealthy {
			t.Errorf("with %q: %v", desired, err)
		}
	}
}
