import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Creates a topic, writes three records and reads them in a group. Arguments: BROKERS TOPIC. */
void main(String[] args) throws Exception {
  String brokers = args[0];
  String topic = args[1];
  List<String> items = List.of("book", "lamp", "chair");
  Map<String, Object> config = Map.of("bootstrap.servers", brokers);

  try (var admin = Admin.create(config)) {
    admin.createTopics(List.of(new NewTopic(topic, Optional.of(3), Optional.empty()))).all().get();
  }

  try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
    for (String item : items) {
      producer.send(new ProducerRecord<>(topic, "customer-7", item)).get();
    }
  }

  Map<String, Object> group =
      Map.of(
          "bootstrap.servers", brokers,
          "group.id", topic + "-billing",
          "group.protocol", "consumer",
          "auto.offset.reset", "earliest",
          "enable.auto.commit", false);
  try (var consumer = new KafkaConsumer<>(group, new StringDeserializer(), new StringDeserializer())) {
    consumer.subscribe(List.of(topic));
    int read = 0;
    while (read < items.size()) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        IO.println(record.key() + ": " + record.value());
        read++;
      }
    }
    consumer.commitSync();
  }
}
