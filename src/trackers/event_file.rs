//! TensorBoard's event file format: protobuf messages in checksummed TFRecord frames.

/// A minimal protobuf encoder.
#[derive(Debug, Clone, Default)]
pub(super) struct ProtoMessage(Vec<u8>);

impl ProtoMessage {
    fn tag(mut self, field: u64, wire_type: u64) -> Self {
        self.varint(field << 3 | wire_type);
        self
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    pub(super) fn uint64(self, field: u64, value: u64) -> Self {
        let mut message = self.tag(field, 0);
        message.varint(value);
        message
    }

    pub(super) fn double(self, field: u64, value: f64) -> Self {
        let mut message = self.tag(field, 1);
        message.0.extend(value.to_le_bytes());
        message
    }

    pub(super) fn float(self, field: u64, value: f32) -> Self {
        let mut message = self.tag(field, 5);
        message.0.extend(value.to_le_bytes());
        message
    }

    pub(super) fn bytes(self, field: u64, value: &[u8]) -> Self {
        let mut message = self.tag(field, 2);
        message.varint(value.len() as u64);
        message.0.extend(value);
        message
    }

    pub(super) fn string(self, field: u64, value: &str) -> Self {
        self.bytes(field, value.as_bytes())
    }

    pub(super) fn message(self, field: u64, value: ProtoMessage) -> Self {
        self.bytes(field, &value.0)
    }

    /// Frames the message as a TFRecord.
    pub(super) fn record(&self) -> Vec<u8> {
        let length = (self.0.len() as u64).to_le_bytes();
        let checksums = [masked_crc(&length), masked_crc(&self.0)];
        [&length[..], &checksums[0], &self.0, &checksums[1]].concat()
    }
}

/// TFRecord's masked CRC-32C. Masking keeps it robust for data that itself contains CRCs.
fn masked_crc(bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}
