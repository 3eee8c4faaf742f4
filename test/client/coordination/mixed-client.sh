# A contender of languages.load.test.ts: mixed-client.sh NAME PERMITS PORT…. It resends every command to the next node.
name=$1 permits=$2
shift 2
ports=$*

call() {
  until reply=$(curl -sf -m 2 -H 'Authorization: Bearer test' -d "[$1]" "http://127.0.0.1:${ports%% *}"); do
    ports="${ports#* } ${ports%% *}"
    sleep 0.05
  done
}

while :; do
  id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
  reply='{"result":null}'
  while [ "$reply" = '{"result":null}' ]; do
    call "\"ACQUIRE\", \"mixed/$name\", \"$id\", 4000, \"PERMITS\", $permits, \"WAIT\", 1000"
  done
  grant=${reply#*[}
  fence=${grant#*,}
  call "\"ATOMIC\", \"IFVALUE\", ${fence%??}, \"SET\", \"mixed/entered/$name/curl\", ${grant%%,*}"
  call "\"RELEASE\", \"$id\", \"mixed/$name\""
done
