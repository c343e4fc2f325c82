//! The simulated store, and a node's unreliable link to it.

use super::world::World;
use crate::fencing::{HEADS, State, Store};
use crate::index::OBJECTS;
use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::task::Poll;
use wallaby_core::ids::NodeId;

/// The objects, by folder and name.
#[derive(Default)]
pub(super) struct Bucket(BTreeMap<String, BTreeMap<String, Vec<u8>>>);

/// A request that has timed out, and is still on its way.
pub(super) type LateRequest = Box<dyn FnOnce(&mut Bucket)>;

impl Bucket {
    pub(super) fn folder(&mut self, name: &str) -> &mut BTreeMap<String, Vec<u8>> {
        self.0.entry(name.to_owned()).or_default()
    }

    pub(super) fn get(&self, folder: &str, name: &str) -> Option<&Vec<u8>> {
        self.0.get(folder)?.get(name)
    }

    /// The commit that a restore would read, and its records if they exist.
    pub(super) fn last_commit(&self) -> Option<(State, Option<&Vec<u8>>)> {
        #[derive(serde::Deserialize)]
        struct Head {
            state: Option<State>,
        }
        let mut heads = self.0.get(HEADS)?.values().rev();
        let state = heads.find_map(|bytes| serde_json::from_slice::<Head>(bytes).ok()?.state)?;
        let records = self.get(OBJECTS, &state.pages.first()?.key());
        Some((state, records))
    }
}

/// One process's access to the store and the clock.
#[derive(Clone)]
pub(super) struct Link {
    world: Rc<RefCell<World>>,
    pub(super) node: NodeId,
    watched: Rc<RefCell<(String, u64)>>,
}

impl Link {
    pub(super) fn new(world: Rc<RefCell<World>>, node: NodeId) -> Self {
        Self { world, node, watched: Rc::default() }
    }

    pub(super) fn world(&self) -> RefMut<'_, World> {
        self.world.borrow_mut()
    }

    /// One way of a request. Returns whether it arrives.
    async fn travel(&self) -> bool {
        let millis = self.world().latency();
        self.pause(millis).await;
        self.world().machine(self.node).is_some_and(|it| it.reaches_store)
    }

    async fn request<T>(&self, work: impl FnOnce(&mut Bucket) -> T + 'static) -> io::Result<T> {
        if !self.travel().await {
            self.world().deliver_late(Box::new(|bucket| drop(work(bucket))));
        } else {
            let response = work(&mut self.world().bucket);
            if self.travel().await {
                return Ok(response);
            }
        }
        self.pause(3_000).await;
        Err(io::ErrorKind::TimedOut.into())
    }
}

impl Store for Link {
    async fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = folder.to_owned();
        self.request(move |bucket| bucket.folder(&folder).keys().cloned().collect()).await
    }

    async fn read(&self, folder: &str, name: &str) -> io::Result<Option<Vec<u8>>> {
        let (folder, name) = (folder.to_owned(), name.to_owned());
        self.request(move |bucket| bucket.get(&folder, &name).cloned()).await
    }

    async fn write(&self, folder: &str, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        let (folder, name) = (folder.to_owned(), name.to_owned());
        self.request(move |bucket| drop(bucket.folder(&folder).insert(name, bytes))).await
    }

    async fn remove(&self, folder: &str, name: &str) -> io::Result<()> {
        let (folder, name) = (folder.to_owned(), name.to_owned());
        self.request(move |bucket| drop(bucket.folder(&folder).remove(&name))).await
    }

    fn prepare(&self) -> io::Result<()> {
        Ok(())
    }

    async fn pause(&self, millis: u64) {
        let until = self.world().now + millis;
        std::future::poll_fn(|_| {
            let mut world = self.world();
            world.wake_at = until;
            if world.now < until { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    fn now_millis(&self) -> u64 {
        let world = self.world();
        world.now + world.machine(self.node).map_or(0, |it| it.clock_offset)
    }

    fn watch(&self, last_head: &str) -> u64 {
        let (now, mut watched) = (self.world().now, self.watched.borrow_mut());
        if watched.0 != last_head {
            *watched = (last_head.to_owned(), now);
        }
        now - watched.1
    }

    fn random_id(&self) -> String {
        format!("{:016x}", self.world().draw(u64::MAX))
    }
}
