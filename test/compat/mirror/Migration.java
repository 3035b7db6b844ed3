import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;

final List<String> codecs = List.of("none", "gzip", "snappy", "lz4", "zstd");
volatile boolean isLoading;
Thread load;

/** Runs one command per line of input, and ends its output with "done". See mirror.test.ts. */
void main() throws Exception {
  Thread.setDefaultUncaughtExceptionHandler((_, error) -> {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  });
  for (String line; (line = IO.readln()) != null; IO.println("done")) {
    String[] words = line.split(" ");
    switch (words[0]) {
      case "create" -> create(words[1]);
      case "load" -> {
        isLoading = true;
        (load = new Thread(() -> load(words[1]))).start();
      }
      case "stop" -> {
        isLoading = false;
        load.join();
      }
      case "oversize" -> oversize(words[1]);
      case "read" -> read(words[1], words[2], null, Integer.MAX_VALUE);
      case "consume" -> read(words[1], words[2], words[3], Integer.parseInt(words[4]));
      default -> throw new IllegalArgumentException(line);
    }
  }
  System.exit(0);
}

KafkaProducer<String, String> producer(String brokers, Map<String, Object> own) {
  var config = new HashMap<>(own);
  config.put("bootstrap.servers", brokers);
  return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
}

/** Broker 2 leads most partitions. The first orders are deleted in the middle of a batch. */
void create(String brokers) throws Exception {
  try (var admin = Admin.create(Map.of("bootstrap.servers", brokers, "default.api.timeout.ms", 180_000));
      var producer = producer(brokers, Map.of("linger.ms", 1_000))) {
    while (admin.describeCluster().nodes().get().size() < 2) Thread.sleep(200);
    var placement = Map.of(0, List.of(2, 1), 1, List.of(1, 2), 2, List.of(2, 1));
    admin.createTopics(List.of(
        new NewTopic("shop.orders", placement).configs(Map.of("message.timestamp.after.max.ms", "864000000")),
        new NewTopic("shop.prices", placement).configs(Map.of(
            "cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.01")),
        new NewTopic("shop.log", placement).configs(Map.of("message.timestamp.type", "LogAppendTime")),
        new NewTopic("large", 1, (short) 1).configs(Map.of("max.message.bytes", "20000000")))).all().get();
    for (int index = 0; index < 10; index++) producer.send(new ProducerRecord<>("shop.orders", 0, null, "first " + index));
    producer.flush();
    admin.deleteRecords(Map.of(new TopicPartition("shop.orders", 0), RecordsToDelete.beforeOffset(5))).all().get();
  }
}

void load(String brokers) {
  var plain = codecs.stream().map(codec -> producer(brokers, Map.of("compression.type", codec))).toList();
  var transactional = producer(brokers, Map.of("transactional.id", "load", "max.block.ms", 180_000));
  transactional.initTransactions();
  var random = new Random(1);
  for (int round = 0; isLoading; round++) {
    boolean isAborted = round % 3 == 0;
    var producer = plain.get(round % plain.size());
    transactional.beginTransaction();
    for (int index = 0; index < 20; index++) {
      transactional.send(record(index % 2 == 0 ? "shop.orders" : "shop.prices", random, isAborted ? "aborted" : "committed"));
      producer.send(record(List.of("shop.orders", "shop.prices", "shop.log").get(index % 3), random, codecs.get(round % plain.size())));
    }
    transactional.flush();
    producer.flush();
    if (isAborted) transactional.abortTransaction();
    else transactional.commitTransaction();
  }
  transactional.close();
  plain.forEach(KafkaProducer::close);
}

ProducerRecord<String, String> record(String topic, Random random, String kind) {
  boolean isFuture = topic.equals("shop.orders") && random.nextInt(10) == 0;
  var headers = new RecordHeaders().add("kind", kind.getBytes()).add("none", null).add("kind", new byte[] {-1, 0});
  String value = random.nextInt(10) == 0 ? null : kind + random.nextLong();
  long timestamp = System.currentTimeMillis() + (isFuture ? 432_000_000 : 0);
  return new ProducerRecord<>(topic, null, timestamp, "key" + random.nextInt(200), value, headers);
}

void oversize(String brokers) throws Exception {
  try (var producer = producer(brokers, Map.of("max.request.size", 20_000_000))) {
    for (String value : List.of("before", "x".repeat(11_000_000), "after"))
      producer.send(new ProducerRecord<>("large", value)).get();
  }
}

/** Prints records up to the end, or `limit` of them. In a group, it commits exactly those. */
void read(String brokers, String topic, String group, int limit) {
  Map<String, Object> config = new HashMap<>(Map.of(
      "bootstrap.servers", brokers, "isolation.level", "read_committed",
      "enable.auto.commit", false, "auto.offset.reset", "earliest"));
  if (group != null) config.put("group.id", group);
  try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
    var all = consumer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
    if (group == null) consumer.assign(all);
    else consumer.subscribe(List.of(topic));
    var ends = consumer.endOffsets(all);
    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
    var lines = new StringBuilder();
    while (limit > 0 && !(consumer.assignment().containsAll(all) && all.stream().allMatch(at -> consumer.position(at) >= ends.get(at))))
      for (var record : consumer.poll(Duration.ofMillis(100))) {
        if (limit-- <= 0) break;
        lines.append(record.partition() + "@" + record.offset() + " " + record.key() + " " + record.value() + " " + record.timestampType() + " " + record.timestamp());
        for (var header : record.headers()) lines.append(" " + header.key() + Arrays.toString(header.value()));
        lines.append("\n");
        offsets.put(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), ""));
      }
    if (group != null) consumer.commitSync(offsets);
    IO.print(lines);
  }
}
