# A live TiDB database moves to OceanBase. Its changes come from TiCDC through Kafka; node/docs/guide/tidb.md prepares both.
#
#   omsnode datasource create brokers   kafka://kafka.example.com
#   omsnode datasource create shop-tidb tidb://omsnode@tidb.example.com \
#       --changefeed-kafka brokers --changefeed-topic shop-changes --changefeed-time-zone UTC
#   omsnode datasource create shop-ob   --kind oceanbase --host ob.example.com --user 'omsnode@shop#prod'
#   omsnode project create -f tidb-to-oceanbase.yaml --start --watch --until verified
name: shop-from-tidb
source: shop-tidb
destination: shop-ob
databases:
  - name: shop
