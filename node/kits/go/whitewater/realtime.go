package whitewater

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

const (
	maxLine = 64 << 20
	// queueLength bounds the messages that wait for one connection. Further messages are dropped.
	queueLength = 4096
	peerTimeout = time.Second
	redialDelay = 10 * time.Millisecond
)

// Serve answers clients over TCP and never returns. Each call of handle has its own goroutine and
// may block. features is the list for hello, which Serve answers itself.
func Serve(launch *Launch, features []string, handle func(*Request) Reply) {
	serveClients(launch, features, func(request *Request) {
		go func() { request.Reply(handle(request)) }()
	})
}

// Dial connects to a peer through the harness's proxy.
func (l *Launch) Dial(peer string, timeout time.Duration) (net.Conn, error) {
	address, known := l.Peers[peer]
	if !known {
		return nil, fmt.Errorf("unknown peer %q", peer)
	}
	return net.DialTimeout("tcp", address, timeout)
}

func (n *Node) runStdio() {
	inbox := make(chan func(), queueLength)
	n.send = func(message envelope) { Must(os.Stdout.Write(encodeLine(message))) }
	go func() {
		defer close(inbox)
		eachLine(os.Stdin, func(line []byte) {
			var message envelope
			if json.Unmarshal(line, &message) == nil {
				inbox <- func() { n.deliver(message, nil) }
			}
		})
	}()
	n.loop(inbox)
}

func (n *Node) runTCP(launch *Launch) {
	queues := map[string]chan envelope{}
	for peer := range launch.Peers {
		queues[peer] = make(chan envelope, queueLength)
		go sendToPeer(launch, peer, queues[peer])
	}
	n.send = func(message envelope) { offer(queues[message.Dest], message) }
	inbox := make(chan func(), queueLength)
	inbox <- func() { n.boot(launch) }
	go listen(launch.PeerAddr, func(connection net.Conn) {
		eachLine(connection, func(line []byte) {
			var message envelope
			if json.Unmarshal(line, &message) == nil {
				inbox <- func() { n.handleMessage(message) }
			}
		})
	})
	go serveClients(launch, n.features, func(request *Request) {
		inbox <- func() { n.handleRequest(request) }
	})
	n.loop(inbox)
}

// loop runs tasks and timers until inbox is closed.
func (n *Node) loop(inbox <-chan func()) {
	started := time.Now()
	n.now = func() time.Duration { return time.Since(started) }
	for {
		var wake <-chan time.Time
		if deadline, exists := n.fireTimers(); exists {
			wake = time.After(deadline - n.now())
		}
		select {
		case task, open := <-inbox:
			if !open {
				return
			}
			n.tick(nil)
			task()
		case <-wake:
			n.tick(nil)
		}
	}
}

func serveClients(launch *Launch, features []string, handle func(*Request)) {
	listen(launch.ClientAddr, func(connection net.Conn) {
		replies, closed := make(chan envelope, queueLength), make(chan struct{})
		go func() {
			defer close(closed)
			eachLine(connection, func(line []byte) {
				var message envelope
				if json.Unmarshal(line, &message) != nil {
					message.Body = nil // Answered as malformed.
				}
				dispatch(launch, features, message, func(reply envelope) { offer(replies, reply) }, handle)
			})
		}()
		for {
			select {
			case reply := <-replies:
				if _, err := connection.Write(encodeLine(reply)); err != nil {
					return
				}
			case <-closed:
				return
			}
		}
	})
}

// sendToPeer connects on demand. Messages are dropped while the peer is unreachable.
func sendToPeer(launch *Launch, peer string, queue <-chan envelope) {
	for message := range queue {
		if connection, err := launch.Dial(peer, peerTimeout); err == nil {
			for ; connection.SetWriteDeadline(time.Now().Add(peerTimeout)) == nil; message = <-queue {
				if _, err := connection.Write(encodeLine(message)); err != nil {
					break
				}
			}
			connection.Close()
		}
		for range len(queue) {
			<-queue
		}
		time.Sleep(redialDelay)
	}
}

func offer(queue chan<- envelope, message envelope) {
	select {
	case queue <- message:
	default:
	}
}

func listen(address string, serve func(net.Conn)) {
	listener := Must(net.Listen("tcp", address))
	for {
		connection := Must(listener.Accept())
		go func() {
			defer connection.Close()
			serve(connection)
		}()
	}
}

// eachLine returns on EOF, on an error, or at a line longer than maxLine.
func eachLine(source io.Reader, handle func([]byte)) {
	lines := bufio.NewScanner(source)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		handle(lines.Bytes())
	}
}
