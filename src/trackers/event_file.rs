//! TensorBoard's event file format: protobuf messages in checksummed TFRecord frames.

/// A minimal protobuf encoder.
#[derive(Debug, Clone, Default)]
pub(super) struct Message(Vec<u8>);

impl Message {
    fn key(mut self, field: u64, kind: u64) -> Self {
        self.varint(field << 3 | kind);
        self
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    pub(super) fn whole(self, field: u64, value: u64) -> Self {
        let mut with = self.key(field, 0);
        with.varint(value);
        with
    }

    pub(super) fn double(self, field: u64, value: f64) -> Self {
        let mut with = self.key(field, 1);
        with.0.extend(value.to_le_bytes());
        with
    }

    pub(super) fn float(self, field: u64, value: f32) -> Self {
        let mut with = self.key(field, 5);
        with.0.extend(value.to_le_bytes());
        with
    }

    pub(super) fn bytes(self, field: u64, value: &[u8]) -> Self {
        let mut with = self.key(field, 2);
        with.varint(value.len() as u64);
        with.0.extend(value);
        with
    }

    pub(super) fn text(self, field: u64, value: &str) -> Self {
        self.bytes(field, value.as_bytes())
    }

    pub(super) fn message(self, field: u64, value: Message) -> Self {
        self.bytes(field, &value.0)
    }

    /// Frames the message as a TFRecord.
    pub(super) fn record(&self) -> Vec<u8> {
        let length = (self.0.len() as u64).to_le_bytes();
        let checksums = [checksum(&length), checksum(&self.0)];
        [&length[..], &checksums[0], &self.0, &checksums[1]].concat()
    }
}

/// TFRecord's masked CRC-32C. Masking keeps it robust for data that itself contains CRCs.
fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}
