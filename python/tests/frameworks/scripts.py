"""Training scripts: `scripts.py NAME LR [MODE]`. Each appends its true validation values to `truth-TRIAL`."""

import os
import sys


def truth(value):
    with open(f"truth-{os.environ['WALLABY_TRIAL']}", "a") as file:
        print(float(value), file=file)


def rows():
    import torch

    torch.manual_seed(0)
    x = torch.randn(64, 4)
    return x, x.sum(1, keepdim=True)


def with_lightning(lr, mode):
    import lightning
    import torch
    from lightning.pytorch.callbacks import RichProgressBar, TQDMProgressBar

    class Model(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = torch.nn.Linear(4, 1)

        def training_step(self, batch):
            return torch.nn.functional.mse_loss(self.net(batch[0]), batch[1])

        def validation_step(self, batch):
            self.log("val_loss", self.training_step(batch), prog_bar=True)

        def on_train_epoch_end(self):
            truth(self.trainer.callback_metrics["val_loss"])

        def configure_optimizers(self):
            optimizer = torch.optim.Adam(self.parameters(), lr)
            return [optimizer], [torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)]

    loader = torch.utils.data.DataLoader(torch.utils.data.TensorDataset(*rows()), 16)
    callbacks, checkpoint = [RichProgressBar() if mode == "rich" else TQDMProgressBar()], None
    if mode == "callback":
        from wallaby.lightning import WallabyCallback

        callbacks.append(WallabyCallback())
        checkpoint = callbacks[-1].checkpoint
    trainer = lightning.Trainer(max_epochs=3, callbacks=callbacks, logger=False, enable_checkpointing=False)
    trainer.fit(Model(), loader, loader, ckpt_path=checkpoint)


def with_transformers(lr, mode):
    import transformers

    class Truth(transformers.TrainerCallback):
        def on_evaluate(self, args, state, control, metrics, **kwargs):
            truth(metrics["eval_loss"])

    transformers.set_seed(0)
    size = dict(vocab_size=8, hidden_size=8, num_hidden_layers=1, num_attention_heads=1, intermediate_size=8)
    model = transformers.BertForSequenceClassification(transformers.BertConfig(**size))
    data = [{"input_ids": [1 + row % 2] * 4, "labels": row % 2} for row in range(32)]
    callbacks, checkpoint = [Truth()], None
    if mode == "callback":
        from wallaby.transformers import WallabyCallback

        callbacks.append(WallabyCallback())
        checkpoint = callbacks[-1].checkpoint
    every_epoch = dict(eval_strategy="epoch", save_strategy="epoch", load_best_model_at_end=True)
    arguments = transformers.TrainingArguments("out", learning_rate=lr, logging_steps=1, **every_epoch)
    trainer = transformers.Trainer(model, arguments, train_dataset=data, eval_dataset=data, callbacks=callbacks)
    trainer.train(resume_from_checkpoint=checkpoint)
    trainer.remove_callback(Truth)
    trainer.log_metrics("eval", trainer.evaluate())


def with_keras(lr, mode):
    os.environ["KERAS_BACKEND"] = "torch"
    import keras

    model = keras.Sequential([keras.layers.Dense(1)])
    model.compile(keras.optimizers.Adam(lr), "mse")
    save = keras.callbacks.ModelCheckpoint("best.keras", save_best_only=True, verbose=1)
    history = model.fit(*rows(), batch_size=8, epochs=3, validation_data=rows(), callbacks=[save])
    for value in history.history[mode]:
        truth(value)


def with_xgboost(lr, mode):
    import xgboost

    data, history = xgboost.DMatrix(*(part.numpy() for part in rows())), {}
    sets = [(data, "train"), (data.slice(list(range(9))), "eval")]
    xgboost.train({"eta": lr}, data, 3, evals=sets, evals_result=history)
    for value in history["eval"]["rmse"]:
        truth(value)


def with_torchrun(lr, mode):
    import torch.distributed

    import wallaby

    torch.distributed.init_process_group("gloo")
    for epoch in range(3):
        torch.distributed.barrier()
        wallaby.report(loss=epoch + 10 * torch.distributed.get_rank())
        if torch.distributed.get_rank() == 0:
            truth(epoch)
    torch.distributed.destroy_process_group()


if __name__ == "__main__":
    globals()[f"with_{sys.argv[1]}"](float(sys.argv[2]), sys.argv[3])
