# Usage: SERVER IP COMMAND... Runs etcdctl at SERVER, with the id of the member at IP as its last argument.
server=$1 ip=$2; shift 2
id=$(etcdctl --endpoints="$server:2379" member list | grep "//$ip:" | cut -d, -f1)
exec etcdctl --endpoints="$server:2379" "$@" "$id"
