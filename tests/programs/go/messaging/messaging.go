// Package messaging exchanges JSON lines on standard input and output. Each request is handled in its own goroutine.
package messaging

import (
	"encoding/json"
	"io"
	"log"
	"os"
	"sync"
	"time"
)

// Error codes of the protocol.
const (
	Timeout            = 0
	NotSupported       = 10
	KeyDoesNotExist    = 20
	PreconditionFailed = 22
)

// Body is the body of an outgoing message.
type Body map[string]any

// Error is the body of an error response.
type Error struct {
	Code int
	Text string
}

// Message is an incoming message.
type Message struct {
	Src    string
	Body   json.RawMessage
	Header struct {
		Type      string
		MsgID     *int `json:"msg_id"`
		InReplyTo *int `json:"in_reply_to"`
	} `json:"-"`
}

// Decode stores the fields of the message's body in target.
func (m Message) Decode(target any) {
	if err := json.Unmarshal(m.Body, target); err != nil {
		log.Fatalf("cannot decode %s: %v", m.Body, err)
	}
}

// Node is this program's end of the network.
type Node struct {
	ID    string
	All   []string // the IDs of all nodes
	Peers []string // the IDs of the other nodes

	handlers map[string]func(Message)
	mutex    sync.Mutex // guards standard output and the fields below
	lastID   int
	waiting  map[int]chan Message
}

func NewNode() *Node {
	return &Node{handlers: map[string]func(Message){}, waiting: map[int]chan Message{}}
}

// Bug returns the name of the bug that the command line selects, or "". An unknown name ends the program.
func Bug(known ...string) string {
	if len(os.Args) < 2 {
		return ""
	}
	for _, name := range known {
		if name == os.Args[1] {
			return name
		}
	}
	log.Fatalf("unknown bug %q, expected one of %q", os.Args[1], known)
	return ""
}

// Handle registers the handler of a message type. A handler of "init" starts after the node has learned its ID.
func (n *Node) Handle(messageType string, handler func(Message)) {
	n.handlers[messageType] = handler
}

// Send sends a message without waiting for a response.
func (n *Node) Send(dest string, body Body) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(Body{"src": n.ID, "dest": dest, "body": body}); err != nil {
		log.Fatal(err)
	}
}

// Reply sends a successful response with the given fields.
func (n *Node) Reply(request Message, fields Body) {
	body := Body{"type": request.Header.Type + "_ok", "in_reply_to": request.Header.MsgID}
	for name, value := range fields {
		body[name] = value
	}
	n.Send(request.Src, body)
}

// Fail sends an error response.
func (n *Node) Fail(request Message, err *Error) {
	n.Send(request.Src, Body{"type": "error", "in_reply_to": request.Header.MsgID, "code": err.Code, "text": err.Text})
}

// Call sends a request once, and decodes the response into result unless that is nil.
func (n *Node) Call(dest string, body Body, result any) *Error {
	responses := make(chan Message, 1)
	n.mutex.Lock()
	n.lastID++
	id := n.lastID
	n.waiting[id] = responses
	n.mutex.Unlock()
	body["msg_id"] = id
	n.Send(dest, body)

	timer := time.NewTimer(500 * time.Millisecond)
	defer timer.Stop()
	select {
	case response := <-responses:
		if response.Header.Type == "error" {
			err := &Error{}
			response.Decode(err)
			return err
		}
		if result != nil {
			response.Decode(result)
		}
		return nil
	case <-timer.C:
		n.stopWaiting(id)
		return &Error{Timeout, "no response from " + dest}
	}
}

// CallUntilAnswered repeats a request until a response arrives. The request must be safe to execute several times.
func (n *Node) CallUntilAnswered(dest string, body Body, result any) *Error {
	for {
		if err := n.Call(dest, body, result); err == nil || err.Code != Timeout {
			return err
		}
	}
}

func (n *Node) stopWaiting(id int) chan Message {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	responses := n.waiting[id]
	delete(n.waiting, id)
	return responses
}

// Run handles messages until standard input is closed.
func (n *Node) Run() {
	decoder := json.NewDecoder(os.Stdin)
	for {
		var message Message
		if err := decoder.Decode(&message); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		message.Decode(&message.Header)
		n.dispatch(message)
	}
}

func (n *Node) dispatch(message Message) {
	if id := message.Header.InReplyTo; id != nil {
		if responses := n.stopWaiting(*id); responses != nil {
			responses <- message
		}
		return
	}
	if message.Header.Type == "init" {
		n.initialize(message)
	}
	if n.ID == "" {
		return // a peer's message has overtaken init, and the peer will send it again
	}
	if handler := n.handlers[message.Header.Type]; handler != nil {
		go handler(message)
	} else if message.Header.Type != "init" {
		n.Fail(message, &Error{NotSupported, "unknown type " + message.Header.Type})
	}
}

func (n *Node) initialize(request Message) {
	var body struct {
		NodeID  string   `json:"node_id"`
		NodeIDs []string `json:"node_ids"`
	}
	request.Decode(&body)
	n.ID, n.All = body.NodeID, body.NodeIDs
	for _, id := range n.All {
		if id != n.ID {
			n.Peers = append(n.Peers, id)
		}
	}
	n.Reply(request, nil)
}
