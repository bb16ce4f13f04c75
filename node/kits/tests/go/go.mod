module driver

go 1.27

require my-raft v0.0.0

replace my-raft => ../../go
