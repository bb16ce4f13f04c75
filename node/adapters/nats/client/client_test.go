package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// serve connects to a server that answers each publish with `reply`, or with "no responders" if that is empty.
func serve(t *testing.T, reply string) (*connection, chan struct{}) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	publishes := make(chan struct{}, 10)
	go func() {
		peer, err := listener.Accept()
		if err != nil {
			return
		}
		defer peer.Close()
		fmt.Fprint(peer, `INFO {"headers":true,"max_payload":9999,"proto":1,"version":"2.12.0"}`+"\r\n")
		for lines := bufio.NewScanner(peer); lines.Scan(); {
			switch words := strings.Split(lines.Text(), " "); words[0] {
			case "PING":
				fmt.Fprint(peer, "PONG\r\n")
			case "PUB", "HPUB":
				publishes <- struct{}{}
				if reply == "" {
					fmt.Fprintf(peer, "HMSG %s 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", words[2])
				} else {
					fmt.Fprintf(peer, "MSG %s 1 %d\r\n%s\r\n", words[2], len(reply), reply)
				}
			}
		}
	}()
	conn, err := nats.Connect(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, _ := jetstream.New(conn)
	return &connection{Conn: conn, js: js}, publishes
}

func TestOnlyRejectionsAreDefiniteAndNothingIsResent(t *testing.T) {
	for reply, code := range map[string]int{
		``: Unavailable,
		`{"error":{"code":400,"err_code":10071}}`:      PreconditionFailed,
		`{"error":{"code":503,"err_code":10077}}`:      Indefinite,
		`{"error":{"code":503},"stream":"s0","seq":0}`: Indefinite,
		`{"stream":"s0","seq":0,"duplicate":true}`:     Indefinite,
	} {
		c, publishes := serve(t, reply)
		_, err := c.publish(context.Background(), &stream{prefix: "s0."}, publication{Subject: "k", Value: []byte("1")})
		refusal := &Refusal{}
		errors.As(err, &refusal)
		if err == nil || refusal.Code != code || len(publishes) != 1 {
			t.Errorf("%s: code %d, %d publishes, %v", reply, refusal.Code, len(publishes), err)
		}
	}
}

// greet accepts one connection and sends the greeting. If the greeting lists peers, greet then
// closes the connection. Otherwise it completes the handshake.
func greet(t *testing.T, node string, peers ...string) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		fmt.Fprintf(client, "INFO %s\r\n", marshal(Fields{"server_name": node, "connect_urls": peers}))
		for lines := bufio.NewScanner(client); len(peers) == 0 && lines.Scan(); {
			if lines.Text() == "PING" {
				fmt.Fprint(client, "PONG\r\n")
			}
		}
	}()
	return listener.Addr().String()
}

func TestAFailedHandshakeDoesNotMoveToAnotherNode(t *testing.T) {
	for address, connects := range map[string]bool{greet(t, "n1"): true, greet(t, "n1", greet(t, "n2")): false} {
		conn, err := dial("n1", address, nats.NoReconnect())
		if (err == nil) != connects {
			t.Errorf("connected to %q: %v", conn.ConnectedServerName(), err)
		}
		conn.Close()
	}
}

func TestAnyDamageChangesTheValue(t *testing.T) {
	s := &stream{}
	payload := s.payload([]byte("123"))
	if value := string(s.value(payload)); value != "123" {
		t.Fatal(value)
	}
	for i := range payload {
		payload[i] ^= 1
		if value := string(s.value(payload)); !strings.Contains(value, "damaged") {
			t.Errorf("byte %d: %s", i, value)
		}
		payload[i] ^= 1
	}
}

func TestANameIsReusedOnlyIfNoRequestCanStillHitIt(t *testing.T) {
	for outcome, successor := range map[error]string{nil: "a", Refuse(Aborted, ""): "a", context.DeadlineExceeded: "b"} {
		var names pool
		n := names.take("a")
		_ = n.change(func() error { return outcome })
		_ = n.remove(&names, func() error { return nil })
		if n.change(func() error { return nil }) == nil || names.take("b").text != successor {
			t.Errorf("after %v", outcome)
		}
	}
}

func TestGroupsHaveNoMoreReplicasThanNodes(t *testing.T) {
	for list, replicas := range map[string]int{"a": 1, "a,b,c": 3, "a,b,c,d,e,f,g": 5} {
		if *nodeList = list; fullReplicas() != replicas {
			t.Errorf("%s: %d", list, fullReplicas())
		}
	}
}

func TestCountsThatContradictTheMessagesOrTheLimitAreViolations(t *testing.T) {
	t.Setenv("ANTITHESIS_OUTPUT_DIR", t.TempDir())
	failures := func(check func()) (count int) {
		asserted.Clear()
		check()
		for key := range asserted.Range {
			count += strings.Count(fmt.Sprint(key), "false")
		}
		return count
	}
	for excess := range 2 {
		local := &replica{State: jetstream.StreamState{Msgs: uint64(3 + excess)}}
		info, o := &jetstream.ConsumerInfo{NumAckPending: 3 + excess}, &consumer{name: &name{}, maxPending: 3}
		plain, limited := &stream{name: &name{}}, &stream{name: &name{}, settings: settings{MaxMessages: 5}}
		if failures(func() { checkCount("n1", local, make([]message, 3)) }) != excess ||
			failures(func() { plain.checkFlowControl(o, info) }) != excess ||
			failures(func() { limited.checkFlowControl(o, info) }) != 0 {
			t.Errorf("with an excess of %d", excess)
		}
	}
}

func TestFramesSurviveAnySplit(t *testing.T) {
	const traffic = "PING\r\nHPUB a inbox 18 24\r\nNATS/1.0\r\nK: v\r\n\r\n7\n\r\nab\r\nMSG inbox 1 2\r\n{}\r\n"
	for cut := range len(traffic) {
		var stream frames
		var seen []string
		for _, part := range []string{traffic[:cut], traffic[cut:]} {
			stream.push([]byte(part), func(f frame) { seen = append(seen, fmt.Sprint(f.words, f.text())) })
		}
		if got := strings.Join(seen, "; "); got != "[HPUB a inbox][K: v] 7; [MSG inbox 1]{}" {
			t.Errorf("cut at %d: %s", cut, got)
		}
	}
}

func TestARequestBecomesACommand(t *testing.T) {
	request := frame{words: []string{"HPUB", "$JS.a", "inbox"}, headers: []byte("NATS/1.0\r\nK: v\r\n\r\n"), payload: []byte("7\npadding")}
	if got := request.shellLine("n2"); got != `nats --server=n2 request '--header=K: v' '$JS.a' 7` {
		t.Error(got)
	}
}

func TestCommandsTakeAnyBodyAndShowAllReplies(t *testing.T) {
	const subscribe = " && nats --server=n1 subscribe --wait=1s i"
	for _, c := range []struct{ subject, body, want string }{
		{"$JS.ACK.s", "-NAK", `-- '$JS.ACK.s' -NAK`},
		{"s.end", "-9\npadding", `-- s.end -9`},
		{"s.k", `{"batch":3}`, `s.k '{"batch":3}'`},
		{"$JS.API.STREAM.INFO.s", "", `'$JS.API.STREAM.INFO.s' ''`},
		{"$JS.API.DIRECT.GET.s", `{"batch":3}`, `--replies=3 '$JS.API.DIRECT.GET.s' '{"batch":3}'`},
		{
			"$JS.API.CONSUMER.MSG.NEXT.s.c", `{"expires":500000000,"batch":3}`,
			`--replies=3 --reply-timeout=500ms '$JS.API.CONSUMER.MSG.NEXT.s.c' '{"expires":500000000,"batch":3}'`,
		},
		{
			"$JS.API.CONSUMER.CREATE.s", `{"config":{"deliver_subject":"i"}}`,
			`'$JS.API.CONSUMER.CREATE.s' '{"config":{"deliver_subject":"i"}}'` + subscribe,
		},
		{"$JS.API.STREAM.SNAPSHOT.s", `{"deliver_subject":"i"}`, `'$JS.API.STREAM.SNAPSHOT.s' '{"deliver_subject":"i"}'` + subscribe + " --headers-only"},
	} {
		request := frame{words: []string{"PUB", c.subject, "inbox"}, payload: []byte(c.body)}
		if got := request.shellLine("n1"); got != "nats --server=n1 request "+c.want {
			t.Error(got)
		}
	}
}

func FuzzTap(f *testing.F) {
	f.Add([]byte("SUB i 1\r\nPUB a i 2\r\n{}\r\nHMSG i 1 4 6\r\nNATS{}\r\n"))
	f.Fuzz(func(_ *testing.T, traffic []byte) {
		conn := tap{inboxes: map[string]string{}, pending: map[string]*Pending{}}
		conn.sent.push(traffic, conn.request)
		conn.received.push(traffic, conn.reply)
	})
}
